// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"math/bits"
	"strconv"
	"strings"

	"evensong/internal/proto/evs"
)

// Order is the byte order of a word, as its mark shows. The zero value is LittleEndian. Our daemon and our client write
// little-endian words, because several clients never check the marks (client-protocol 3.1).
type Order uint8

// The two orders.
const (
	LittleEndian Order = iota
	BigEndian
)

// String returns "little-endian" or "big-endian".
func (o Order) String() string {
	if o == BigEndian {
		return "big-endian"
	}
	return "little-endian"
}

// Uint32 reads the word at the start of b.
func (o Order) Uint32(b []byte) uint32 {
	if o == BigEndian {
		return binary.BigEndian.Uint32(b)
	}
	return binary.LittleEndian.Uint32(b)
}

// PutUint32 writes the word to the start of b.
func (o Order) PutUint32(b []byte, v uint32) {
	if o == BigEndian {
		binary.BigEndian.PutUint32(b, v)
		return
	}
	binary.LittleEndian.PutUint32(b, v)
}

// AppendUint32 appends the word to dst.
func (o Order) AppendUint32(dst []byte, v uint32) []byte {
	if o == BigEndian {
		return binary.BigEndian.AppendUint32(dst, v)
	}
	return binary.LittleEndian.AppendUint32(dst, v)
}

// Mark is the byte-order mark. Swapping the bytes does not change its pattern. A little-endian word has both bits, a
// big-endian word has none (client-protocol 3.1).
const Mark uint32 = 0x80000080

// mark returns the bits that mark a word of this order.
func (o Order) mark() uint32 {
	if o == BigEndian {
		return 0
	}
	return Mark
}

// markedOrder reads the mark of the four bytes at the start of b. It is false if there is only half of the mark.
func markedOrder(b []byte) (Order, bool) {
	switch lo, hi := b[0]&0x80 != 0, b[3]&0x80 != 0; {
	case lo && hi:
		return LittleEndian, true
	case !lo && !hi:
		return BigEndian, true
	}
	return BigEndian, false
}

// Type is the type word without its mark (client-protocol 3.2).
type Type uint32

// The bits of the type word.
const (
	TypeUnreliable         Type = 0x00000001
	TypeReliable           Type = 0x00000002
	TypeFIFO               Type = 0x00000004
	TypeCausal             Type = 0x00000008
	TypeAgreed             Type = 0x00000010
	TypeSafe               Type = 0x00000020
	TypeSelfDiscard        Type = 0x00000040 // with a service: not to the sender
	TypeCausedByJoin       Type = 0x00000100
	TypeCausedByLeave      Type = 0x00000200 // alone: self-leave
	TypeCausedByDisconnect Type = 0x00000400
	TypeCausedByNetwork    Type = 0x00000800
	TypeRegMemb            Type = 0x00001000 // a view
	TypeTransition         Type = 0x00002000 // the transitional signal
	TypeJoin               Type = 0x00010000
	TypeLeave              Type = 0x00020000
	TypeKill               Type = 0x00040000
	TypeGroups             Type = 0x00080000 // between Spread daemons; refused from clients
	TypeReject             Type = 0x00400000 // the access rules refused the request
	TypeDropRecv           Type = 0x01000000 // of the receive call; passed on when a client sends it
	TypeDontBlock          Type = 0x10000000 // of the flush layer's receive call; passed on
	TypeFlushReq           Type = 0x20000000 // of the flush layer; passed on
	TypeSubgroupCast       Type = 0x40000000 // of the flush layer; passed on
)

// The masks of the type word.
const (
	MaskRegular    Type = 0x0000003F // the six services
	MaskCause      Type = 0x00000F00
	MaskMembership Type = 0x00003F00 // views, transitional signal, self-leave
	MaskCommand         = TypeJoin | TypeLeave | TypeKill
	MaskReserved   Type = 0x003FC000 // the public mask of reserved bits, which includes the three commands
	// MaskDaemonOnly has the bits that clients must not send: those that only daemons set, and Spread's internal ones.
	// A Spread daemon passes some of them on and stops at others. Our daemon refuses all (client-protocol 4.5).
	MaskDaemonOnly = MaskMembership | (MaskReserved &^ MaskCommand) | TypeReject
)

// typeNames has the names of the bits, in their order.
var typeNames = [...]struct {
	bit  Type
	name string
}{
	{TypeUnreliable, "UNRELIABLE"}, {TypeReliable, "RELIABLE"}, {TypeFIFO, "FIFO"}, {TypeCausal, "CAUSAL"}, {TypeAgreed, "AGREED"},
	{TypeSafe, "SAFE"}, {TypeSelfDiscard, "SELF_DISCARD"}, {TypeCausedByJoin, "CAUSED_BY_JOIN"}, {TypeCausedByLeave, "CAUSED_BY_LEAVE"},
	{TypeCausedByDisconnect, "CAUSED_BY_DISCONNECT"}, {TypeCausedByNetwork, "CAUSED_BY_NETWORK"}, {TypeRegMemb, "REG_MEMB"},
	{TypeTransition, "TRANSITION"}, {TypeJoin, "JOIN"}, {TypeLeave, "LEAVE"}, {TypeKill, "KILL"}, {TypeGroups, "GROUPS"},
	{TypeReject, "REJECT"}, {TypeDropRecv, "DROP_RECV"}, {TypeDontBlock, "DONT_BLOCK"}, {TypeFlushReq, "FLUSH_REQ"},
	{TypeSubgroupCast, "SUBGROUP_CAST"},
}

// String returns the names of the bits, such as "AGREED|SELF_DISCARD". Unknown bits are one hexadecimal number at the
// end.
func (t Type) String() string {
	var parts []string
	for _, n := range typeNames {
		if t&n.bit != 0 {
			parts = append(parts, n.name)
			t &^= n.bit
		}
	}
	if t != 0 || len(parts) == 0 {
		parts = append(parts, "0x"+strconv.FormatUint(uint64(t), 16))
	}
	return strings.Join(parts, "|")
}

// Service returns the requested service. It is false unless the word has exactly one of the six bits.
func (t Type) Service() (evs.Service, bool) {
	if bits.OnesCount32(uint32(t&MaskRegular)) != 1 {
		return 0, false
	}
	return evs.Unreliable + evs.Service(bits.TrailingZeros32(uint32(t))), true
}

// TypeOf returns the type word of a service, or zero for any other value.
func TypeOf(s evs.Service) Type {
	if !s.Valid() {
		return 0
	}
	return TypeUnreliable << (s - evs.Unreliable)
}

// Cause returns the cause of a view. It is false unless there is exactly one.
func (t Type) Cause() (evs.Cause, bool) {
	t &= MaskCause
	if bits.OnesCount32(uint32(t)) != 1 {
		return 0, false
	}
	return evs.CausedByJoin + evs.Cause(bits.TrailingZeros32(uint32(t/TypeCausedByJoin))), true
}

// TypeOfCause returns the bit of a cause, or zero for any other value.
func TypeOfCause(c evs.Cause) Type {
	if c < evs.CausedByJoin || c > evs.CausedByNetwork {
		return 0
	}
	return TypeCausedByJoin << (c - evs.CausedByJoin)
}

// Kind is the kind of a frame from a daemon (client-protocol 3.2, classification).
type Kind uint8

// The kinds of frames that a daemon sends.
const (
	KindUnknown    Kind = iota // any other frame; a client ignores it
	KindRegular                // a message from a client
	KindReject                 // the access rules refused this session's request
	KindView                   // regular membership message
	KindTransition             // transitional signal
	KindSelfLeave              // this session has left a group
)

// String returns the name in lower case.
func (k Kind) String() string {
	switch k {
	case KindRegular:
		return "regular"
	case KindReject:
		return "reject"
	case KindView:
		return "view"
	case KindTransition:
		return "transition"
	case KindSelfLeave:
		return "self-leave"
	case KindUnknown:
		return "unknown"
	}
	return "Kind(" + strconv.Itoa(int(k)) + ")"
}

// Kind returns the kind of a frame from a daemon with this type word.
func (t Type) Kind() Kind {
	switch {
	case t&TypeReject != 0:
		return KindReject
	case t&MaskRegular != 0:
		return KindRegular
	case t&TypeRegMemb != 0:
		return KindView
	case t&TypeTransition != 0:
		return KindTransition
	case t&TypeCausedByLeave != 0:
		return KindSelfLeave
	}
	return KindUnknown
}

// Hint is the hint word as sent, with its mark. Daemons pass it on unchanged. Its byte order is that of the sender, and
// by convention that of the message's data (client-protocol 3.1, 3.3).
//
//	little-endian: 80 lo hi 80     big-endian: 00 hi lo 00
type Hint [4]byte

// NewHint returns the hint word of a message type.
func NewHint(messType int16, o Order) (h Hint) {
	o.PutUint32(h[:], uint32(uint16(messType))<<8|o.mark())
	return h
}

// Order returns the sender's byte order. Half a mark counts as big-endian.
func (h Hint) Order() Order {
	o, _ := markedOrder(h[:])
	return o
}

// MessType returns the message type, which the application has chosen.
func (h Hint) MessType() int16 { return int16(uint16(h.Order().Uint32(h[:]) >> 8)) }

// Valid reports whether the word has only the bits of the mark and of the message type (client-protocol 4.5, rule 4).
// The rule is the same in both byte orders, and allows half a mark.
func (h Hint) Valid() bool { return h[0]&0x7f == 0 && h[3]&0x7f == 0 }
