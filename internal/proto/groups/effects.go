// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"cmp"
	"fmt"
	"strings"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
)

// Member is a session as member of groups. Members are shared between views and must not be changed.
type Member struct {
	Proc    evs.ProcID // its daemon
	Session uint64     // its number there
	User    string     // user part of the private name
	Private string     // the name that clients of the Spread protocol see: the same, or evs.ShortPrivate
	Short   string     // what clients of the Spread protocol see of it: the same, or evs.ShortPrivate
}

// compare defines the order of members in views: by daemon, then by the bytes of the name (client-protocol 5.3).
func (a *Member) compare(b *Member) int {
	return cmpMember(a.Proc.Compare(b.Proc), a.User, b.User, a.Session, b.Session)
}

func cmpMember(procs int, userA, userB string, sessionA, sessionB uint64) int {
	if procs != 0 {
		return procs
	}
	if c := strings.Compare(userA, userB); c != 0 {
		return c
	}
	return cmp.Compare(sessionA, sessionB)
}

// View is a membership of a group as its members see it. One View is shared by all recipients and must not be changed.
type View struct {
	Group   string
	ID      evs.ViewID
	Cause   evs.Cause
	Detail  evs.Detail
	Members []*Member
	// Changed is the member that joined, left or disconnected, also if the cause is network because the view had
	// already ended. It is nil if daemons came or went.
	Changed *Member
	// Sets are the VS sets in wire order. For join, leave and disconnect there is one set, with only the member
	// concerned. Otherwise they partition Members (GRP-5).
	Sets [][]*Member
}

// DeliveryKind is the kind of a Delivery.
type DeliveryKind uint8

const (
	// KindData is a client's message: Sender, Service, Data.
	KindData DeliveryKind = iota + 1
	// KindView is a membership message: Group, ID, View, Own.
	KindView
	// KindSignal is the transitional signal of Group; ID is the view that ends (client-protocol 5.4).
	KindSignal
	// KindSelfLeave reports to a member that it is out of Group (client-protocol 5.5). Detail is asked or evicted, ID
	// the view of the remaining members. Sessions with notices get it; an eviction is reported to all sessions, and
	// node knows which clients understand it.
	KindSelfLeave
	// KindAck answers a join, leave or evict of the one recipient: Request, Outcome, Group, ID.
	KindAck
	// KindReceipt confirms to the one recipient that its message was delivered here: Request.
	KindReceipt
	// KindPrimary gives the Primary that holds for all later deliveries. It is for every session that wants it. Node
	// knows these sessions, so Sessions is empty. Request has the result of [Machine.PrimaryRing].
	KindPrimary
)

// String is the lower-case word.
func (k DeliveryKind) String() string {
	switch k {
	case KindData:
		return "data"
	case KindView:
		return "view"
	case KindSignal:
		return "signal"
	case KindSelfLeave:
		return "self-leave"
	case KindAck:
		return "ack"
	case KindReceipt:
		return "receipt"
	case KindPrimary:
		return "primary"
	}
	return fmt.Sprintf("DeliveryKind(%d)", uint8(k))
}

// Delivery is one item for some local sessions. Sessions holds each number once; it is empty for KindPrimary only.
// The small fields are side by side, because each message fills a Delivery.
type Delivery struct {
	Kind    DeliveryKind
	Service evs.Service
	Detail  evs.Detail
	Outcome Outcome
	Primary evs.Primary
	Request uint32
	ID      evs.ViewID

	Sessions []uint64

	Sender string      // private name, "#user#daemon"
	Data   Data        // aliases the payload given to HandleMessage
	Buffer *buf.Buffer // for the caller: what ends with Data.Body

	Group string
	View  *View
	Mine  int // index of the recipients' own set in View.Sets (client-protocol 5.3)
}

// Outcome is the result of a request at its place in the order. The numbers are those of
// docs/wire/evensong-protocol.md.
type Outcome uint8

// The outcomes.
const (
	Done      Outcome = iota // the view was changed
	Unchanged                // join: member already; leave, evict: no member
	Void                     // evict: the group has a newer view
	Forbidden                // evict: the requesting session is not a member
)

// Submit is a message that this daemon must multicast, in order, before all messages of its clients, including those
// that already wait for the ring. When the configuration ends, Submits not yet originated may be discarded. If they are
// sent after all, every daemon drops them (DropStaleState).
type Submit struct {
	Service evs.Service
	Payload []byte // the caller owns it from here on
}

// Drop says why an input was ignored.
type Drop uint8

const (
	// DropMalformed: the payload breaks the format.
	DropMalformed Drop = iota + 1
	// DropService: a change of the table came at a level without total order.
	DropService
	// DropSender: the daemon is not in the configuration, or sends for others.
	DropSender
	// DropName: the session has another name than before, or the group's name is illegal.
	DropName
	// DropStaleState: a state for another configuration, or after the end of the exchange (P-29).
	DropStaleState
	// DropStatePart: a state with parts out of sequence, or one that overlaps with another.
	DropStatePart
	// DropAborted: sent in a configuration whose exchange was aborted here; see the package documentation.
	DropAborted
	// DropEarly: a message before the first configuration.
	DropEarly
	// DropQueueFull: more than MaxQueueBytes waited for the end of an exchange. The stream has a gap (GRP-16), so the
	// daemon must stop.
	DropQueueFull
)

var dropNames = [...]string{
	DropMalformed: "malformed", DropService: "service level without total order", DropSender: "sender is not a member, or sent it on behalf of another daemon", DropName: "invalid or changed name",
	DropStaleState: "outdated group state", DropStatePart: "incomplete group state", DropAborted: "sent before the membership changed",
	DropEarly: "no membership yet", DropQueueFull: "queue full",
}

// String is the reason in words.
func (d Drop) String() string { return dropNames[d] }

// NoteKind is the subject of a Note.
type NoteKind uint8

const (
	// NoteDrop: an input was ignored. Drop, Proc.
	NoteDrop NoteKind = iota + 1
	// NoteView: a group changed. Group, ID, Cause, Member (not for network), Count = members left.
	NoteView
	// NoteExchange: an exchange began. Ring, Count = daemons in this table set, Proc = its representative.
	NoteExchange
	// NoteReady: it ended. Ring, Count = groups.
	NoteReady
	// NoteAbort: a configuration change interrupted it. Ring, Count = daemons whose state had not arrived.
	NoteAbort
	// NoteUnready: Proc originated an ordered message before the end of the exchange. It was queued, but its daemon
	// breaks the rule that clients wait for Ready.
	NoteUnready
	// NoteDiverged: Proc sent another table for our set than ours. The machine gives up its own table. This is a bug:
	// the daemon must stop.
	NoteDiverged
)

var noteNames = [...]string{
	NoteDrop: "drop", NoteView: "view", NoteExchange: "exchange", NoteReady: "ready", NoteAbort: "abort",
	NoteUnready: "unready", NoteDiverged: "diverged",
}

// String is the lower-case word.
func (k NoteKind) String() string { return noteNames[k] }

// Note is an event to log or count. Kind decides which fields are set.
type Note struct {
	Kind   NoteKind
	Drop   Drop
	Proc   evs.ProcID
	Ring   evs.RingID
	Group  string
	ID     evs.ViewID
	Cause  evs.Cause
	Member string // private name of the member that joined, left or disconnected
	Count  int
}

// Effects is filled by inputs and emptied by the caller with Reset. Several inputs may add to it in between; the
// payloads given to them must not change until then.
type Effects struct {
	Submits    []Submit
	Deliveries []Delivery
	Ready      bool     // the exchange ended: clients' messages may be originated from here on
	Gone       []uint64 // sessions whose disconnect took its place in the order: their names are free
	Notes      []Note

	sessions []uint64 // holds Deliveries' Sessions
	names    [][]byte // holds Deliveries' Data.Groups
	steps    int      // of work that was done: see Machine.Continue
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	clear(e.Submits)
	clear(e.Deliveries)
	clear(e.Notes)
	clear(e.names)
	// One by one, because this writes only lengths.
	e.Submits, e.Deliveries, e.Gone, e.Notes = e.Submits[:0], e.Deliveries[:0], e.Gone[:0], e.Notes[:0]
	e.sessions, e.names, e.Ready = e.sessions[:0], e.names[:0], false
	e.steps = 0
}

// since returns the recipients noted from position first on.
func (e *Effects) since(first int) []uint64 {
	return e.sessions[first:len(e.sessions):len(e.sessions)]
}

func (e *Effects) drop(why Drop, from evs.ProcID) {
	e.Notes = append(e.Notes, Note{Kind: NoteDrop, Drop: why, Proc: from})
}
