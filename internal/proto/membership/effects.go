// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"net/netip"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Effects is filled by inputs and emptied by the caller, who reuses it. Order performs Steps in their order; Sends go
// to the network after them.
type Effects struct {
	Sends  []packet.Send
	Stores []Store
	Steps  []Step
	Notes  []Note
}

// Reset empties fx for reuse.
func (fx *Effects) Reset() {
	clear(fx.Sends)
	clear(fx.Steps)
	clear(fx.Notes)
	fx.Sends, fx.Stores, fx.Steps, fx.Notes = fx.Sends[:0], fx.Stores[:0], fx.Steps[:0], fx.Notes[:0]
}

// Store asks for a stable write of a ring sequence, some way above the highest known. HandleStored(ID, err) takes its
// outcome. Several may be under way; they must be carried out in order.
type Store struct {
	ID      uint64
	RingSeq uint64
}

// StepKind says what order has to do.
type StepKind uint8

const (
	// StepSingleton: install Ring, a regular configuration of this daemon alone, the first of this incarnation
	// (EVS-18).
	StepSingleton StepKind = iota + 1
	// StepGather: leave the ring or abandon the attempt, because of Reason. Accept no token. Accept old-ring packets
	// again (recovery.md, step 8): the messages that they complete may be delivered until the next promise.
	StepGather
	// StepCommit: this daemon is the representative of a new ring. Before any other input, order must hand Commit back
	// through HandleCommit, with the entry that it computes.
	StepCommit
	// StepPromise: my entry is in the Commit token of Ring. Ignore old-ring packets from here on (recovery.md, step 8).
	StepPromise
	// StepRecover: all entries are known and Ring's number is stored: recover on the new ring. The member with Me 0
	// gets this step after the second rotation of the Commit token, and starts the token.
	StepRecover
)

var stepNames = [...]string{StepSingleton: "singleton", StepGather: "gather", StepCommit: "commit", StepPromise: "promise", StepRecover: "recover"}

// String is the lower-case name.
func (k StepKind) String() string {
	if k > 0 && int(k) < len(stepNames) {
		return stepNames[k]
	}
	return fmt.Sprintf("StepKind(%d)", uint8(k))
}

// Step is an action for order. Kind decides which fields are set. Order may keep Commit and Addrs, but not change them.
type Step struct {
	Kind   StepKind
	Ring   evs.RingID
	Reason Reason           // StepGather
	Commit *packet.Commit   // StepCommit, StepRecover
	Me     int              // StepRecover: my index in Commit.Entries
	Addrs  []netip.AddrPort // StepRecover: where I reach each member; my own may be invalid

	Primary evs.Primary // StepSingleton, StepRecover: of the configuration
}

// State is the state of the machine.
type State uint8

const (
	// StateStarting: no configuration yet. Ends when the number of the first one is stored.
	StateStarting State = iota + 1
	// StateGather: no ring; proposals are exchanged. Ends with consensus and a Commit token (SRP95, 6.2.2, Gather).
	StateGather
	// StateCommit: promised to a new ring, or its representative; the Commit token is on its way (SRP95, Commit).
	StateCommit
	// StateRecover: order recovers on the new ring. Ends with its install, or with failure (SRP95, Recovery).
	StateRecover
	// StateOperational: a configuration is installed and its ring turns. Probes look for others.
	StateOperational
	// StateLeaving: saying good-bye. Ends after a few Joins.
	StateLeaving
	// StateLeft: done. The machine sends and accepts nothing.
	StateLeft

	stateCount
)

var stateNames = [...]string{StateStarting: "starting", StateGather: "gather", StateCommit: "commit", StateRecover: "recover",
	StateOperational: "operational", StateLeaving: "leaving", StateLeft: "left"}

// String is the lower-case name.
func (s State) String() string {
	if s > 0 && s < stateCount {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// Reason says why the machine left a state, suspected a daemon or dropped a packet.
type Reason uint8

const (
	reasonNone Reason = iota

	// Why a ring was left or an attempt abandoned.

	// ReasonStart: a daemon looks for others when it starts.
	ReasonStart
	// ReasonTokenLost: no token for the token timeout.
	ReasonTokenLost
	// ReasonMemberLeft: a member's Join shows that it has left this ring. That member may have noticed a failure first.
	ReasonMemberLeft
	// ReasonMemberLeaving: a member shut down.
	ReasonMemberLeaving
	// ReasonRestarted: a new incarnation of a member's name proves that the member is dead.
	ReasonRestarted
	// ReasonVanished: a member disappeared without a good-bye, and no daemon has heard it again: a crash, or a cut.
	ReasonVanished
	// ReasonCutOff: an operator's partition keeps a member away.
	ReasonCutOff
	// ReasonHearsNobody: a member lives and reports that it hears no daemon: it cannot receive, or has found that it
	// could not.
	ReasonHearsNobody
	// ReasonMerge: foreign daemons are in mutual reach of all of us.
	ReasonMerge
	// ReasonUnreachable: two members have not heard each other for longer than the reach timeout. It is also the
	// reason of a daemon that stays out because its links lose packets.
	ReasonUnreachable
	// ReasonLossy: too many packets of a daemon get lost on their way here.
	ReasonLossy
	// ReasonRemoved: the last configuration that listed a member has dropped it.
	ReasonRemoved
	// ReasonStranger: a member has turned out to belong to another cluster.
	ReasonStranger
	// ReasonPrimaryRule: with its new list of daemons, this daemon would judge differently whether its configuration is
	// primary.
	ReasonPrimaryRule
	// ReasonDataDropped: this daemon has given up replicated data that it cannot hold.
	ReasonDataDropped
	// ReasonDataWanted: this daemon has abstained from the replicated data, and needs a new configuration to adopt it.
	ReasonDataWanted
	// ReasonFailedToReceive: a member did not receive messages that the others have.
	ReasonFailedToReceive
	// ReasonFlapping: a member stalls again and again, and stays out until it is steady.
	ReasonFlapping
	// ReasonLate: the network or its program delays a member, which stays out while the others have a majority.
	ReasonLate
	// ReasonRecoveryFailed: recovery on the new ring gave up.
	ReasonRecoveryFailed
	// ReasonChangedMind: a member proposes another membership before it got the Commit token.
	ReasonChangedMind
	// ReasonCommitTimeout: the Commit token did not come round in time.
	ReasonCommitTimeout
	// ReasonRecoverTimeout: recovery exceeded its longest possible time.
	ReasonRecoverTimeout
	// ReasonStoreFailed: the ring's number could not be stored, so the ring was refused.
	ReasonStoreFailed
	// ReasonRetry: the time after a refused ring is over.
	ReasonRetry

	// Other transitions.

	// ReasonConsensus: all members of the proposal agree.
	ReasonConsensus
	// ReasonCommitToken: the Commit token of the agreed membership came.
	ReasonCommitToken
	// ReasonAllKnown: the second rotation shows the entries of all.
	ReasonAllKnown
	// ReasonInstalled: recovery ended and the configuration is installed.
	ReasonInstalled
	// ReasonLeave: the operator stops this daemon.
	ReasonLeave
	// ReasonSaidGoodbye: the last good-bye is sent.
	ReasonSaidGoodbye

	// Why a packet was dropped.

	// ReasonStale: an older or repeated packet of its sender.
	ReasonStale
	// ReasonOwn: my own packet, come back.
	ReasonOwn
	// ReasonNotMine: a Commit token for a membership that this daemon does not propose.
	ReasonNotMine
	// ReasonWrongState: a packet that means nothing in this state.
	ReasonWrongState
	// ReasonBadToken: a Commit token that contradicts what I put into it.
	ReasonBadToken
	// ReasonDeadSender: an incarnation that a later one has replaced.
	ReasonDeadSender
	// ReasonSameName: another daemon uses this daemon's name.
	ReasonSameName
	// ReasonTableFull: more daemons than the table holds.
	ReasonTableFull

	reasonCount
)

var reasonTexts = [...]string{
	reasonNone:            "no reason",
	ReasonStart:           "start: searching for other daemons",
	ReasonTokenLost:       "token lost",
	ReasonMemberLeft:      "member is searching for a new ring",
	ReasonMemberLeaving:   "member shut down",
	ReasonRestarted:       "member was restarted",
	ReasonVanished:        "member stopped responding",
	ReasonCutOff:          "an operator's partition has separated the member",
	ReasonHearsNobody:     "member is receiving nothing from the other daemons",
	ReasonMerge:           "merge with reachable daemons",
	ReasonUnreachable:     "members cannot reach each other",
	ReasonLossy:           "too many of its packets get lost",
	ReasonRemoved:         "no file lists the member",
	ReasonStranger:        "member belongs to another cluster",
	ReasonPrimaryRule:     "the list of daemons for PrimaryRule has changed",
	ReasonDataDropped:     "the replicated data needs more memory",
	ReasonDataWanted:      "a daemon now takes the replicated data",
	ReasonFailedToReceive: "member could not receive a packet",
	ReasonFlapping:        "member stalls again and again",
	ReasonLate:            "member answers late",
	ReasonRecoveryFailed:  "recovery failed",
	ReasonChangedMind:     "member proposed a different membership",
	ReasonCommitTimeout:   "commit token was lost",
	ReasonRecoverTimeout:  "recovery timed out",
	ReasonStoreFailed:     "ring number could not be stored",
	ReasonRetry:           "retrying, because the ring number could not be stored",
	ReasonConsensus:       "all members agree",
	ReasonCommitToken:     "received the commit token of the agreed membership",
	ReasonAllKnown:        "received the entries from all members",
	ReasonInstalled:       "new membership installed",
	ReasonLeave:           "leaving on request",
	ReasonSaidGoodbye:     "shut down",
	ReasonStale:           "stale packet",
	ReasonOwn:             "own packet",
	ReasonNotMine:         "commit token for a different membership",
	ReasonWrongState:      "packet not expected in this state",
	ReasonBadToken:        "commit token has a wrong entry for this daemon",
	ReasonDeadSender:      "a restarted daemon has replaced the sender",
	ReasonSameName:        "another daemon uses this daemon's name",
	ReasonTableFull:       "too many daemons",
}

// String is the reason in a few words.
func (r Reason) String() string {
	if r < reasonCount {
		return reasonTexts[r]
	}
	return fmt.Sprintf("Reason(%d)", uint8(r))
}

// NoteKind is the subject of a Note.
type NoteKind uint8

const (
	// NoteState: a transition From, To, for Reason. Peer is the daemon that caused it, if any; Ring is the ring
	// concerned.
	NoteState NoteKind = iota + 1
	// NoteInstalled: Ring with Members is installed. Gone lists the members of the previous configuration that are not
	// in this one. Causes say why that configuration ended, and because of which daemons.
	NoteInstalled
	// NoteDrop: a packet from Peer was dropped for Reason.
	NoteDrop
	// NoteSuspect: Peer is not counted as heard for a while, for Reason.
	NoteSuspect
	// NoteTimeoutDiffers: Peer runs with another token timeout.
	NoteTimeoutDiffers
	// NoteVariantDiffers: Peer runs the other ring variant; its representative's decides for each ring.
	NoteVariantDiffers
	// NoteFactsDiffer: Peer says other facts about its configuration.
	NoteFactsDiffer
	// NoteFactsAgree: Peer's facts differed, and agree with this daemon's again.
	NoteFactsAgree
	// NoteStillListed: my configuration does not list Peer, but another daemon's does, so it takes part.
	NoteStillListed
	// NoteKeptOut: Peer, at Addr, is kept out, because only its own configuration lists it, or those of daemons that
	// are kept out too.
	NoteKeptOut
	// NoteNotListed: Peer's configuration does not list this daemon.
	NoteNotListed
	// NoteSameName: Peer, at Other, uses the name of this daemon, which is at Addr. The two are never in one
	// configuration.
	NoteSameName
	// NoteNameTaken: Peer, at Addr, has this daemon's name. This daemon, at Other, waits until the name is free.
	NoteNameTaken
	// NoteTwoOfName: Peer, at Addr, has its name, and another daemon, at Other, uses it too. That one is kept out.
	NoteTwoOfName
	// NoteMissing: Missing are the daemons of my configuration that are absent some seconds after an install. None: the
	// missing ones have come.
	NoteMissing
	// NoteNumbersEnd: the number of Ring, which is installed, is near the end of the range.
	NoteNumbersEnd
	// NoteStoreFailed: a stable write failed with Err, the first failure after a success. This daemon refuses rings
	// until a write succeeds.
	NoteStoreFailed
	// NoteOverloaded: this daemon has stretched its timers (detect/overload.go). NoteOverloadEnded: they are normal
	// again.
	NoteOverloaded
	NoteOverloadEnded
	// NoteSilent: Peer has not answered the roll call of Ring for Silence, and is excluded until it speaks.
	NoteSilent
	// NoteStaysOut: this daemon is unsound for Reason, and stays out (detect/unsound.go). NotePeerStaysOut: Peer does.
	NoteStaysOut
	NotePeerStaysOut
	// NoteSteady: this daemon returns because it is steady. NoteNeeded: the majority or its clients need it.
	NoteSteady
	NoteNeeded
	// NoteStranger: Peer, at Addr, is ignored because it belongs to another cluster (admit/strangers.go).
	NoteStranger
	// NoteUninvited: Peer, at Addr, is ignored because this daemon has no voters, and waits for the cluster of its
	// configured peers (admit/sponsor.go).
	NoteUninvited
	// NoteOtherData: Peer, at Addr, is ignored because its data has another origin (admit/named.go).
	NoteOtherData
	// NoteLate: Peer stays out because its RoundTrip is late (detect/late.go). Without Peer, this daemon does.
	NoteLate
	// NoteLateEnds: this daemon was late, and is a member of the majority again.
	NoteLateEnds
	// NoteTimersTooShort: the timers that an operator has chosen are too short for RoundTrip.
	NoteTimersTooShort
	// NoteUnreached: the wait of this starting daemon has ended without the peer at Addr, and perhaps without others.
	NoteUnreached
)

// Note reports an event and its reason to the shell. Kind decides which fields are set.
type Note struct {
	Kind          NoteKind
	From, To      State
	Reason        Reason
	Peer          evs.ProcID
	Addr, Other   netip.AddrPort // invalid: not known
	Ring          evs.RingID
	Members, Gone []evs.ProcID
	Missing       []string
	Causes        []Cause // NoteInstalled; may be kept
	Facts         []byte  // NoteFactsDiffer: the peer's; may be kept
	Silence       time.Duration
	RoundTrip     time.Duration
	Err           error
}
