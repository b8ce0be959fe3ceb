// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"fmt"
	"slices"
	"strings"

	"evensong/client"
)

// Event is what a session receives. It is one of these types:
//
//	*View           the group has a new view
//	*Message        a message
//	*FlushRequest   the view is about to change; answer with Flush
//	*Transition     members of the view have left or become unreachable
//	*SelfLeave      this session has left a group
//	*Stuck          members delay a view change
//	*GaveUp         this session leaves a group because it cannot keep up
//	*Rejected       the daemon's access rules refused a request of this session
//	*PrimaryChange  this side of a network split has won or lost the majority (with client.WithPrimary only)
//
// There are no other types. Events belong to the receiver.
type Event interface {
	// GroupName returns the group that the event is about. It is empty if there is none.
	GroupName() string
	// String returns one line for logs. Its form may change.
	String() string
	sealed()
}

func (m *Message) sealed()      {}
func (v *View) sealed()         {}
func (r *FlushRequest) sealed() {}
func (t *Transition) sealed()   {}
func (s *SelfLeave) sealed()    {}
func (s *Stuck) sealed()        {}
func (g *GaveUp) sealed()       {}
func (r *Rejected) sealed()     {}

// Message is a message to the members of a view, or to this session alone.
type Message struct {
	// Group is the group in whose view the message was sent. For a message to this session's private group, it is
	// that group.
	Group string
	// View is the view in which the message was sent and received. It is zero for a message to the private group.
	View client.ViewID
	// Sender is the private group of the sending session.
	Sender string
	// Groups are the destinations that the sender gave: the group, or the receivers of a Subgroupcast.
	Groups []string
	// Subgroup reports that the message was sent with Subgroupcast.
	Subgroup bool
	// Service is the delivery guarantee that the sender asked for.
	Service client.Service
	// Type is the tag that the sending program chose.
	Type int16
	// EndianMismatch reports that the sender's machine has a different byte order. Data is never converted.
	EndianMismatch bool
	Data           []byte
}

// GroupName returns Group.
func (m *Message) GroupName() string { return m.Group }

// String returns sender, destinations, service, type and the first 64 bytes of the data.
func (m *Message) String() string {
	to := m.Group
	if m.Subgroup {
		to = strings.Join(m.Groups, " ") + " of " + m.Group
	}
	plain := client.Message{Sender: m.Sender, Groups: []string{to}, Service: m.Service, Type: m.Type, Data: m.Data}
	return plain.String()
}

// View lists the members of a group. All of them have agreed to it.
type View struct {
	Group string
	ID    client.ViewID
	// Members are the private groups of the members. The order is the same in every member's copy.
	Members []string
	// Cause is CausedByNetwork also if one view covers several changes.
	Cause client.Cause
	// Detail is a more precise reason than Cause. It is DetailUnknown if one view covers several changes, and in the
	// Spread protocol.
	Detail client.Detail
	// Joined, Left and Disconnected name the member that changed. Only the one that belongs to Cause is set. With
	// CausedByNetwork all three are empty.
	Joined, Left, Disconnected string
	// Came are the members that moved with this session from its previous view, including itself. They have received
	// the same messages in it. After its own join, Came holds only this session.
	Came []string
	// Primary tells whether this side had the majority of the daemons when the view began. It is PrimaryUnclaimed
	// without client.WithPrimary. A PrimaryChange reports later changes.
	Primary client.Primary
}

// GroupName returns the group.
func (v *View) GroupName() string { return v.Group }

// String returns the group, the ID, the cause and the members in one line.
func (v *View) String() string {
	cause := v.Cause.String()
	if changed := v.Joined + v.Left + v.Disconnected; changed != "" {
		cause += " of " + changed
	}
	return fmt.Sprintf("view %v of %s after %s: %s", v.ID, v.Group, cause, strings.Join(v.Members, " "))
}

// Rank returns the index of a private group in Members, or -1 if it is not there. All members compute the same ranks.
func (v *View) Rank(member string) int { return slices.Index(v.Members, member) }

// FlushRequest announces that the view of a group is about to change. Send the last messages to the members of the old
// view, then call [Conn.Flush].
type FlushRequest struct {
	Group string
	// ID is the view that ends.
	ID client.ViewID
}

// GroupName returns the group.
func (r *FlushRequest) GroupName() string { return r.Group }

// String returns the group and the ID of the view in one line.
func (r *FlushRequest) String() string {
	return fmt.Sprintf("flush request in view %v of %s", r.ID, r.Group)
}

// Transition announces that members of a view have left or become unreachable. A session receives at most one in each
// view. Until the next [View], a Safe message is known to have reached only the members that move on to it.
type Transition struct {
	Group string
	// ID is the view that ends.
	ID client.ViewID
	// Gone are members that left, disconnected, or were lost with their daemons. More can follow before the next
	// view. Nil means that daemons are unreachable: the next view shows which members are lost.
	Gone []string
}

// GroupName returns the group.
func (t *Transition) GroupName() string { return t.Group }

// String returns the group, the ID of the view and the lost members in one line.
func (t *Transition) String() string {
	s := fmt.Sprintf("transitional signal in view %v of %s: ", t.ID, t.Group)
	if len(t.Gone) == 0 {
		return s + "some daemons are unreachable"
	}
	return s + "lost members: " + strings.Join(t.Gone, " ")
}

// SelfLeave confirms that this session has left a group. No further events of the group follow, unless the session
// joins again.
type SelfLeave struct {
	Group string
	// Evicted reports that the session did not ask to leave. Another member or an operator removed it, usually
	// because it did not answer a flush request in time.
	Evicted bool
}

// GroupName returns the group.
func (s *SelfLeave) GroupName() string { return s.Group }

// String returns the group and whether the session was evicted.
func (s *SelfLeave) String() string {
	if s.Evicted {
		return "removed from " + s.Group
	}
	return "left " + s.Group
}

// Stuck reports that members have not answered a flush request within the time of [WithFlushTimeout]. It repeats
// after each further timeout. It always comes before the event that ends the view change.
type Stuck struct {
	Group string
	// ID is the new view that the members delay.
	ID client.ViewID
	// Members are the members that have not answered.
	Members []string
	// Silent lists the Members that have never answered a flush request. They probably do not use package vsync. Such
	// programs must not join this group.
	Silent []string
	// Err is nil if the daemon was asked to remove the members. It is ErrCannotEvict if the daemon cannot do that.
	// Otherwise it tells why the request failed.
	Err error
}

// GroupName returns the group.
func (s *Stuck) GroupName() string { return s.Group }

// String returns the group, the members and the daemon's response in one line.
func (s *Stuck) String() string {
	line := fmt.Sprintf("%s is waiting for %s", s.Group, strings.Join(s.Members, " "))
	if len(s.Silent) > 0 {
		line += fmt.Sprintf(" (%s never answered a flush request)", strings.Join(s.Silent, " "))
	}
	if s.Err != nil {
		return line + ": " + s.Err.Error()
	}
	return line + ": the daemon was asked to remove them"
}

// GaveUp reports that this session leaves a group because too many events of the group were waiting. That happens if
// the program does not answer flush requests. A [SelfLeave] follows.
type GaveUp struct {
	Group  string
	Reason string
}

// GroupName returns the group.
func (g *GaveUp) GroupName() string { return g.Group }

// String returns the group and the reason in one line.
func (g *GaveUp) String() string { return "leaving " + g.Group + ": " + g.Reason }

// Rejected reports that the daemon's access rules refused a request of this session. The rules may also refuse a
// message of the flush protocol, with a type below [MinMessageType]. Then the group cannot change its view: change
// the rules.
type Rejected struct {
	client.Rejected
}
