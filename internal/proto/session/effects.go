// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strconv"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// OpKind is the kind of a request from a session to the node.
type OpKind uint8

// The kinds of requests. Each comment names the fields of Op that the kind uses.
const (
	// OpName asks for a decision about the private name Name. If Name is empty, the node chooses a unique one of at
	// most 10 characters. The node answers with NameDecided, at once or later. Until then the machine accepts no input.
	OpName OpKind = iota + 1
	// OpEstablished reports that the client was accepted: Info. Only OpName, OpLogin, and OpRefused at
	// access.Open, can come before it.
	OpEstablished
	// OpJoin and OpLeave join or leave a group with a legal name: Group.
	OpJoin
	OpLeave
	// OpMulticast is a message: Service, Type, Hint, Groups, Data.
	OpMulticast
	// OpKill means that the client ends the session. Close is set in the same effects.
	OpKill
	// OpRefused reports a request that the access rules refuse: At, Rule (nil if no rule decided), and Group if the
	// decision was about a group. Except at access.Open, the client gets its request back: Type, Hint, Groups, Data.
	OpRefused
	// The remaining kinds exist in the Evensong protocol only. OpEvict removes Member from a group with a legal name,
	// if View is still the group's view: Group, Member, View, Request.
	OpEvict
	// OpListGroups asks for the names of at most Most groups after Group. OpListMembers asks for at most Most members
	// of Group, from number First on. Zero for Most means as many as fit. Both use Request.
	OpListGroups
	OpListMembers
	// OpPing asks the node to send a ping, unless other bytes wait to be written.
	OpPing
	// OpData is a frame about replicated data: its type in Frame, its body in Data, and its number in Request if it has
	// one.
	OpData
	// OpLogin, in both protocols, asks for the check of Login. The node answers with LoginDecided.
	OpLogin
)

// String returns the name in lower case.
func (k OpKind) String() string {
	switch k {
	case OpName:
		return "name"
	case OpEstablished:
		return "established"
	case OpJoin:
		return "join"
	case OpLeave:
		return "leave"
	case OpMulticast:
		return "multicast"
	case OpKill:
		return "kill"
	case OpRefused:
		return "refused"
	case OpEvict:
		return "evict"
	case OpListGroups:
		return "list groups"
	case OpListMembers:
		return "list members"
	case OpPing:
		return "ping"
	case OpData:
		return "data"
	case OpLogin:
		return "login"
	}
	return "OpKind(" + strconv.Itoa(int(k)) + ")"
}

// Op is one request. Group, Groups and Data share memory with the input of HandleInput, or with a buffer of the
// session. They are valid until the caller resets the effects or reuses its input. Copy them to keep them longer.
type Op struct {
	Kind    OpKind
	Service evs.Service // multicast
	Hint    frame.Hint  // multicast, as sent
	Type    frame.Type  // join, leave, multicast: as sent, without the byte-order mark
	Name    string      // name
	Info    *Info       // established; belongs to the machine and does not change
	Group   []byte      // join, leave, refused: without padding; evict, queries
	Groups  frame.Groups
	Data    []byte
	At      access.Point // refused
	Rule    *access.Rule // refused
	Login   *Login       // login

	// In the Evensong protocol.
	Request uint32            // the number that the answer repeats; zero: no answer
	Frame   frame.NativeType  // refused: the request's type, in place of the request
	Names   frame.NativeNames // multicast: destinations, in place of Groups
	Member  []byte            // evict: private name
	View    evs.ViewID        // evict
	Most    int               // queries
	First   uint32            // list members
}

// Info is what a client has said about itself, and the settings of its session.
type Info struct {
	Version    frame.Version
	User       string // private name; the node chooses it if the client gave none
	Private    string // "#user#daemon"
	Membership bool   // receives membership messages

	// In the Evensong protocol.
	Program      string        // name of the client's program
	Capabilities []string      // in force
	Ping         time.Duration // interval in force; zero: none
	MessageLimit int           // maximum size of a message's data, in bytes

	ChecksCluster, ChecksData, WantsRing bool // see frame.NativeHello
}

// NoteKind is the kind of an ignored request.
type NoteKind uint8

// The kinds of ignored requests (client-protocol 4.6).
const (
	// NoteJoinNoGroup and NoteLeaveNoGroup: num_groups is 0.
	NoteJoinNoGroup NoteKind = iota + 1
	NoteLeaveNoGroup
	// NoteJoinName: the name is empty, has 32 bytes or illegal characters, or is a private name.
	NoteJoinName
	// NoteLeaveName: the same for a leave. No session can be a member of such a group. One old client sends this before
	// it closes.
	NoteLeaveName
	// NoteJoinMore and NoteLeaveMore: there are several names. The session uses the first one.
	NoteJoinMore
	NoteLeaveMore
)

var noteTexts = [...]string{
	NoteJoinNoGroup:  "ignored a join without a group",
	NoteLeaveNoGroup: "ignored a leave without a group",
	NoteJoinName:     "ignored a join: invalid group name",
	NoteLeaveName:    "ignored a leave: invalid group name",
	NoteJoinMore:     "join of several groups: the daemon joins only the first",
	NoteLeaveMore:    "leave of several groups: the daemon leaves only the first",
}

// String returns a sentence without a full stop.
func (k NoteKind) String() string { return noteTexts[k] }

// Note is an ignored request. The shell logs and counts it.
type Note struct {
	Kind  NoteKind
	Group []byte // without padding, if there is one; valid as long as the fields of an Op
}

// Effects are the results of one or more inputs of a machine. The caller performs them, calls Reset, and uses them
// again.
type Effects struct {
	// Out is written to the client before anything that Ops cause. Each answer of the handshake must reach the kernel
	// in one write (client-protocol 2.2, 2.4). One input causes at most one answer, so the caller writes Out as a
	// whole.
	Out []byte
	// Ops are the requests, in order.
	Ops []Op
	// Close is the reason why the session is over, or zero. The shell writes Out, shuts down its sending side, reads
	// the rest briefly and closes (client-protocol 2.5). After OpKill, and for clients that read too slowly, it closes
	// at once. After OpEstablished, the node orders the disconnect. After OpName alone, it releases the name.
	Close Reason
	// Notes are for the log.
	Notes []Note

	retired []*buf.Buffer // Ops refer to them; Reset releases them
}

// Reset empties the effects. The slices in their Ops become invalid.
func (fx *Effects) Reset() {
	for i, b := range fx.retired {
		b.Release()
		fx.retired[i] = nil
	}
	clear(fx.Ops)
	clear(fx.Notes)
	fx.Out, fx.Ops, fx.Notes, fx.retired, fx.Close = fx.Out[:0], fx.Ops[:0], fx.Notes[:0], fx.retired[:0], Running
}

func (fx *Effects) note(k NoteKind, group []byte) {
	fx.Notes = append(fx.Notes, Note{Kind: k, Group: group})
}
