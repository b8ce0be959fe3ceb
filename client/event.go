// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"slices"
	"strings"

	"evensong/internal/proto/evs"
)

// Event is what a session receives. It is one of these types:
//
//	*Message        a message
//	*View           the members of a group have changed
//	*Transition     members have become unreachable; a View follows
//	*SelfLeave      this session has left a group
//	*Rejected       the daemon's access rules refused a request of this session
//	*Peers          the list of other daemons has changed (Evensong protocol only)
//	*PrimaryChange  this side of a network split has won or lost the majority (with WithPrimary only)
//	*Lost           a Roamer has lost its session
//	*Moved          a Roamer has a new session
//
// Only a [Roamer] returns the last two. There are no other types. Events belong to the receiver: this package does
// not change them later.
type Event interface {
	// GroupName returns the group that the event is about. For a message it is the first destination. It is empty if
	// there is no group.
	GroupName() string
	// String returns one line for logs. Its form may change.
	String() string
	sealed()
}

func (m *Message) sealed()    {}
func (v *View) sealed()       {}
func (t *Transition) sealed() {}
func (s *SelfLeave) sealed()  {}
func (r *Rejected) sealed()   {}

// Message is a message from a session to one or several groups.
type Message struct {
	// Sender is the private group of the sending session. Send an answer to it.
	Sender string
	// Groups are all destinations that the sender gave, including groups without members.
	Groups []string
	// Service is the delivery guarantee that the sender requested, including SelfDiscard.
	Service Service
	// Type is the tag that the sending program chose.
	Type int16
	// EndianMismatch reports that the sender's machine uses a different byte order. Data is never converted.
	EndianMismatch bool
	// Data belongs to the receiver. With WithPooledMessages it is valid until Release.
	Data []byte

	one   [1]string // backs Groups for the usual case of one destination: saves an allocation per message
	class *poolClass
	freed bool // in its pool
}

// GroupName returns the first destination.
func (m *Message) GroupName() string {
	if len(m.Groups) == 0 {
		return ""
	}
	return m.Groups[0]
}

// String returns sender, destinations, service, type and the first 64 bytes of the data.
func (m *Message) String() string {
	data, more := m.Data, ""
	if len(data) > maxStringBytes {
		data, more = data[:maxStringBytes], fmt.Sprintf(" and %d bytes more", len(m.Data)-maxStringBytes)
	}
	return fmt.Sprintf("%s to %s (%v, type %d): %q%s", m.Sender, strings.Join(m.Groups, " "), m.Service, m.Type, data, more)
}

// maxStringBytes keeps log lines readable.
const maxStringBytes = 64

// Clone returns a copy of m that stays valid after m.Release.
func (m *Message) Clone() *Message {
	return &Message{Sender: m.Sender, Groups: slices.Clone(m.Groups), Service: m.Service, Type: m.Type,
		EndianMismatch: m.EndianMismatch, Data: slices.Clone(m.Data)}
}

// ViewID identifies a view of a group. All its members receive the same ViewID. Compare it with == only: the order of
// two values has no meaning. Spread daemons can use a ViewID again after a group was empty. The zero value identifies
// no view.
type ViewID [3]uint32

// String returns the three numbers, separated by dots.
func (id ViewID) String() string {
	return fmt.Sprintf("%08x.%08x.%d", id[0], id[1], id[2])
}

// Cause says why a group has a new view.
type Cause uint8

const (
	// CausedByJoin means that View.Joined joined the group.
	CausedByJoin = Cause(evs.CausedByJoin)
	// CausedByLeave means that View.Left left the group.
	CausedByLeave = Cause(evs.CausedByLeave)
	// CausedByDisconnect means that the session of View.Disconnected ended.
	CausedByDisconnect = Cause(evs.CausedByDisconnect)
	// CausedByNetwork means that daemons crashed, lost contact or reconnected. Several members can have changed.
	CausedByNetwork = Cause(evs.CausedByNetwork)
)

var causeNames = [...]string{CausedByJoin: "join", CausedByLeave: "leave", CausedByDisconnect: "disconnect", CausedByNetwork: "network"}

// String returns "join", "leave", "disconnect" or "network".
func (c Cause) String() string {
	if c >= CausedByJoin && c <= CausedByNetwork {
		return causeNames[c]
	}
	return fmt.Sprintf("Cause(%d)", uint8(c))
}

// View lists the members of a group. The session receives a new View whenever they change.
type View struct {
	Group string
	ID    ViewID
	// Members are the private groups of the members. The order is the same in every member's copy.
	Members []string
	Cause   Cause
	// Joined, Left and Disconnected name the member that changed. Only the one that belongs to Cause is set. With
	// CausedByNetwork all three are empty: compare Members with the previous view.
	Joined, Left, Disconnected string
	// Detail is a more precise reason than Cause. It is DetailUnknown in the Spread protocol.
	Detail Detail
	// Primary tells whether this side had the majority of the daemons when the view began. It is PrimaryUnclaimed
	// without WithPrimary. A PrimaryChange reports later changes.
	Primary Primary
	// VSSets are the virtual synchrony sets of the protocol. With CausedByNetwork they divide Members: the members of
	// one set come from the same previous view and have received the same messages in it. With other causes there is
	// one set, which holds the member that changed. View.Came returns the members that have received the same messages,
	// whatever the Cause.
	VSSets [][]string
	// Mine is the index in VSSets of the set that holds this session.
	Mine int
}

// GroupName returns the group.
func (v *View) GroupName() string { return v.Group }

// String returns the group, the ID, the cause and the members in one line.
func (v *View) String() string {
	cause := v.Cause.String()
	if changed := v.Joined + v.Left + v.Disconnected; changed != "" {
		cause += " of " + changed
	}
	if d := v.Detail.String(); d != "" {
		cause += " (" + d + ")"
	}
	return fmt.Sprintf("view %v of %s after %s: %s", v.ID, v.Group, cause, strings.Join(v.Members, " "))
}

// setCause sets Cause, and the field for the member that has changed.
func (v *View) setCause(cause evs.Cause, changed string) {
	v.Cause = Cause(cause)
	switch v.Cause {
	case CausedByJoin:
		v.Joined = changed
	case CausedByLeave:
		v.Left = changed
	case CausedByDisconnect:
		v.Disconnected = changed
	case CausedByNetwork:
	}
}

// Rank returns the index of a private group in Members, or -1 if it is not there. All members compute the same ranks,
// so they can divide work or choose a coordinator without sending a message.
func (v *View) Rank(member string) int { return slices.Index(v.Members, member) }

// Came returns the members that moved with me from the same previous view, including me. They have received the same
// messages in it. me is the private group of a member, usually the receiver's own. For a member that has just joined,
// the result holds only that member. The result is nil if me is not a member. The caller may change the slice.
func (v *View) Came(me string) []string {
	if v.Cause == CausedByNetwork {
		for _, set := range v.VSSets {
			if slices.Contains(set, me) {
				return slices.Clone(set)
			}
		}
		return nil
	}
	if v.Rank(me) < 0 {
		return nil
	}
	if v.Joined == me {
		return []string{me}
	}
	return slices.DeleteFunc(slices.Clone(v.Members), func(m string) bool { return m == v.Joined })
}

// Transition announces that members of a group have become unreachable. Until the next [View], a Safe message is
// known to have reached only the daemons that remain connected.
type Transition struct {
	Group string
	// ID is the view that ends.
	ID ViewID
}

// GroupName returns the group.
func (t *Transition) GroupName() string { return t.Group }

// String returns the group and the ID of the view in one line.
func (t *Transition) String() string {
	return fmt.Sprintf("transitional signal in view %v of %s", t.ID, t.Group)
}

// SelfLeave confirms that this session has left a group. No further events of the group follow, unless the session
// joins again.
type SelfLeave struct {
	Group string
	// Detail is DetailEvicted if the session was evicted. It is DetailUnknown in the Spread protocol.
	Detail Detail
}

// GroupName returns the group.
func (s *SelfLeave) GroupName() string { return s.Group }

// String returns the group and whether the session was evicted.
func (s *SelfLeave) String() string {
	if s.Detail == DetailEvicted {
		return "evicted from " + s.Group
	}
	return "left " + s.Group
}

// Rejected reports that the daemon's access rules refused a request of this session. No other session has seen the
// request.
type Rejected struct {
	// Request is the kind of request.
	Request Request
	// Groups are the destinations of the message, or the group to join or leave. In the Evensong protocol it holds
	// only the first destination.
	Groups []string
	// Service, Type and Data are those of the refused message. They are empty for a join or leave, and in the
	// Evensong protocol.
	Service Service
	Type    int16
	Data    []byte
	// Reason is a sentence that explains the refusal. It is empty in the Spread protocol.
	Reason string
}

// GroupName returns the first group.
func (r *Rejected) GroupName() string {
	if len(r.Groups) == 0 {
		return ""
	}
	return r.Groups[0]
}

// String returns the request and its groups in one line.
func (r *Rejected) String() string {
	return fmt.Sprintf("refused: %v to %s", r.Request, strings.Join(r.Groups, " "))
}

// Request is a kind of request that access rules can refuse.
type Request uint8

const (
	// RequestMulticast is a message.
	RequestMulticast Request = iota + 1
	// RequestJoin is a join.
	RequestJoin
	// RequestLeave is a leave.
	RequestLeave
)

// String returns "multicast", "join" or "leave".
func (r Request) String() string {
	switch r {
	case RequestMulticast:
		return "multicast"
	case RequestJoin:
		return "join"
	case RequestLeave:
		return "leave"
	}
	return fmt.Sprintf("Request(%d)", uint8(r))
}

// Service is the delivery guarantee of a message: one of the six levels, optionally with SelfDiscard, as in
// Agreed|SelfDiscard. Each level includes the guarantees of the levels before it. The values are those of the Spread
// toolkit.
type Service uint32

const (
	// Unreliable guarantees nothing. Daemons deliver it like Reliable.
	Unreliable Service = 0x01
	// Reliable delivers the message once to every member that stays connected, in any order.
	Reliable Service = 0x02
	// FIFO delivers the messages of each session in the order in which it sent them.
	FIFO Service = 0x04
	// Causal delivers a message after everything that its sender had received before.
	Causal Service = 0x08
	// Agreed delivers the messages of all groups in one order, the same at every receiver.
	Agreed Service = 0x10
	// Safe is like Agreed, but delivers the message only after every connected daemon has received it.
	Safe Service = 0x20
	// SelfDiscard keeps the message from the session that sends it.
	SelfDiscard Service = 0x40

	levels Service = 0x3F
	// passed are bits without a meaning to daemons that travel unchanged; the flush layer marks subgroup casts with one
	// of them (client-protocol 3.2). DROP_RECV (0x01000000) is a flag of the C receive call and has no place here.
	passed Service = 0x70000000
)

var levelNames = map[Service]string{Unreliable: "unreliable", Reliable: "reliable", FIFO: "fifo", Causal: "causal", Agreed: "agreed", Safe: "safe"}

// Level returns s without SelfDiscard and other flags.
func (s Service) Level() Service { return s & levels }

// Has reports whether s contains all bits of mark.
func (s Service) Has(mark Service) bool { return s&mark == mark }

// Valid reports whether Multicast accepts s.
func (s Service) Valid() bool {
	l := s.Level()
	return l != 0 && l&(l-1) == 0 && s&^(levels|SelfDiscard|passed) == 0
}

// String returns the level in lower case, followed by the flags: "agreed" or "safe|self-discard".
func (s Service) String() string {
	var parts []string
	rest := s
	if name, ok := levelNames[s.Level()]; ok {
		parts = append(parts, name)
		rest &^= levels
	}
	if rest.Has(SelfDiscard) {
		parts = append(parts, "self-discard")
		rest &^= SelfDiscard
	}
	if rest != 0 || len(parts) == 0 {
		parts = append(parts, fmt.Sprintf("%#x", uint32(rest)))
	}
	return strings.Join(parts, "|")
}
