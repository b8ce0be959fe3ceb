// SPDX-License-Identifier: Apache-2.0

package flush

import "fmt"

// Membership is the state of the session's membership in a group.
type Membership uint8

const (
	// Joining lasts from the first membership message until the first view is installed. Flush answers are automatic.
	Joining Membership = iota + 1
	// Joined lasts until the user leaves.
	Joined
	// Leaving lasts until the self-leave.
	Leaving
)

// String is the lower-case word.
func (s Membership) String() string {
	switch s {
	case Joining:
		return "joining"
	case Joined:
		return "joined"
	case Leaving:
		return "leaving"
	}
	return fmt.Sprintf("Membership(%d)", uint8(s))
}

// State is the progress of a record between two views (client-protocol 8.2).
type State uint8

const (
	// Steady: every member of the view is known to have installed it and no other view is pending. Ends with a
	// membership message.
	Steady State = iota + 1
	// Authorize: a view is pending, and the user has a flush request. Sending is still allowed. Ends with the user's
	// answer.
	Authorize
	// Agree: this session has answered for the head of the pending views and sends nothing to the group. Ends when all
	// members of the head have answered.
	Agree
	// Verify: a view was installed and none is pending, but others may still be in the old view. Ends when all have
	// reported that they installed it, or with a membership message.
	Verify
)

// String is the lower-case word.
func (s State) String() string {
	switch s {
	case Steady:
		return "steady"
	case Authorize:
		return "authorize"
	case Agree:
		return "agree"
	case Verify:
		return "verify"
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// moves are the allowed changes of State.
var moves = [...][]State{
	Steady:    {Authorize},
	Authorize: {Agree},
	Agree:     {Verify},
	Verify:    {Authorize, Steady},
}

// Reason says why a record changed its state, or why the machine gave up the group.
type Reason uint8

const (
	// ReasonPending: a membership message opened a pending view.
	ReasonPending Reason = iota + 1
	// ReasonFlushed: the user answered.
	ReasonFlushed
	// ReasonAutomatic: the machine answered for the user, by AutoFlush.
	ReasonAutomatic
	// ReasonInstalled: all members of the pending view have answered.
	ReasonInstalled
	// ReasonSettled: all members have reported that they installed the view.
	ReasonSettled
	// ReasonTooManyViews: too many views are pending.
	ReasonTooManyViews
	// ReasonTooMuchPostponed: too many messages wait for the pending view.
	ReasonTooMuchPostponed
)

var reasonTexts = [...]string{
	ReasonPending: "a view is pending", ReasonFlushed: "the user has flushed", ReasonAutomatic: "flushed for the user",
	ReasonInstalled: "all members have flushed", ReasonSettled: "all members have the view",
	ReasonTooManyViews: "too many views are pending", ReasonTooMuchPostponed: "too many messages wait for the pending view",
}

// String is a short sentence.
func (r Reason) String() string { return reasonTexts[r] }

// Refusal says why the machine refused a request of the user. Nothing was sent.
type Refusal uint8

const (
	// RefuseGroup: the state of the membership does not allow it (not joined, already joined, leaving), or the name is
	// illegal.
	RefuseGroup Refusal = iota + 1
	// RefuseState: not in this state: a flush without a request, or a message between the flush and the next view
	// (VS-4).
	RefuseState
	// RefuseType: the message type is one of the flush layer's own.
	RefuseType
	// RefuseService: not exactly one level, or a bit that is not a user's.
	RefuseService
	// RefuseReceivers: a receiver of a subgroup cast is not in the view.
	RefuseReceivers
	// RefuseParam: a subgroup cast without receivers.
	RefuseParam
)

var refusalTexts = [...]string{
	RefuseGroup:     "the session has not joined this group, or is about to leave it",
	RefuseState:     "not allowed in this state of the view change: flush once after a request, and send nothing between the flush and the view",
	RefuseType:      "the message types -32768 to -32766 belong to the flush protocol",
	RefuseService:   "use exactly one service level, optionally with self-discard",
	RefuseReceivers: "every receiver must be a member of the current view",
	RefuseParam:     "no receivers",
}

// Error says what is possible.
func (r Refusal) Error() string { return refusalTexts[r] }
