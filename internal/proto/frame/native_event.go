// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
)

// NativeMsg is a message for a client. After ParseNativeMessage, Sender, Groups and Data alias its input.
//
//	type word 4 · hint 4 · number of groups 2 · zero 1 · sender (length 1, bytes)
//	groups (length 1, bytes each) · data, to the end
type NativeMsg struct {
	Type   Type // as sent, without the byte-order mark
	Hint   Hint // as sent
	Sender []byte
	Groups NativeNames
	Count  int // number of groups
	Data   []byte
}

// NativeMessageBody returns the size of the body of a MESSAGE. NativeSize converts it to the size on the wire.
func NativeMessageBody(sender string, groups [][]byte, data int) int {
	n := 12 + len(sender) + data
	for _, g := range groups {
		n += 1 + len(g)
	}
	return n
}

// AppendNativeMessage writes the MESSAGE frame. If one frame cannot hold it, it is sent in pieces with the number
// stream.
func AppendNativeMessage(dst []byte, stream uint16, t Type, hint Hint, sender string, groups [][]byte, data []byte) []byte {
	at := len(dst)
	dst = appendNativeMessageHead(beginNative(dst, NativeMessage), t, hint, sender, groups)
	return endNative(append(dst, data...), at, stream)
}

// AppendNativeMessageHead writes a MESSAGE frame without its data. The caller has the data, of this size, directly
// after the appended bytes. If one frame cannot hold the data, AppendNativeMessageHead appends nothing and returns
// false.
func AppendNativeMessageHead(dst []byte, t Type, hint Hint, sender string, groups [][]byte, data int) ([]byte, bool) {
	n := NativeMessageBody(sender, groups, data)
	if n > NativeFragment {
		return dst, false
	}
	h := NativeHeader{Length: n, Type: NativeMessage}
	return appendNativeMessageHead(h.Append(dst), t, hint, sender, groups), true
}

// appendNativeMessageHead writes the body of a MESSAGE up to its data.
func appendNativeMessageHead(dst []byte, t Type, hint Hint, sender string, groups [][]byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(t)&^Mark)
	dst = append(dst, hint[:]...)
	dst = append(binary.LittleEndian.AppendUint16(dst, uint16(len(groups))), 0)
	dst = appendText(dst, sender)
	for _, g := range groups {
		dst = appendText(dst, g)
	}
	return dst
}

// ParseNativeMessage reads the body of a MESSAGE.
func ParseNativeMessage(body []byte) (m NativeMsg, fault NativeFault) {
	r := reader{b: body}
	m.Type = Type(r.u32())
	copy(m.Hint[:], r.take(4))
	m.Count = int(r.u16())
	r.zero(1)
	m.Sender = r.name()
	m.Groups, m.Data = r.names(m.Count), r.rest()
	return m, r.end()
}

// NativeViewInfo is a view of a group (evensong-protocol 6.2).
//
//	view id 3×4 · cause 1 · detail 1 · zero 2 · number of members 4 · number of sets 4 · receiver's set 4
//	group · changed  (length 1, bytes each)
//	per member: set 4 · name (length 1, bytes)
//
// For the causes join, leave and disconnect, Changed is the member that joined, left or disconnected. All other members
// come from the previous view, and there are no sets. For the cause network, Changed is empty, and SetOf has the number
// of each member's set. The members of a set come from the same view, in which they have received the same messages.
type NativeViewInfo struct {
	Group   string
	ID      evs.ViewID
	Cause   evs.Cause
	Detail  evs.Detail
	Changed string
	Members []string
	SetOf   []uint32 // by member; nil if there are no sets
	Sets    uint32
	Mine    uint32 // the receiver's set
}

// Size returns the size of the frame.
func (v *NativeViewInfo) Size() int {
	n := 30 + len(v.Group) + len(v.Changed)
	for _, m := range v.Members {
		n += 5 + len(m)
	}
	return NativeSize(n)
}

// AppendNativeView writes the VIEW frame. If one frame cannot hold it, it is sent in pieces with the number stream.
func AppendNativeView(dst []byte, stream uint16, v *NativeViewInfo) []byte {
	at, le := len(dst), binary.LittleEndian
	dst = appendViewID(beginNative(dst, NativeView), LittleEndian, v.ID)
	dst = append(dst, byte(v.Cause), byte(v.Detail), 0, 0)
	dst = le.AppendUint32(dst, uint32(len(v.Members)))
	dst = le.AppendUint32(le.AppendUint32(dst, v.Sets), v.Mine)
	dst = appendText(appendText(dst, v.Group), v.Changed)
	for i, m := range v.Members {
		set := uint32(0)
		if v.SetOf != nil {
			set = v.SetOf[i]
		}
		dst = appendText(le.AppendUint32(dst, set), m)
	}
	return endNative(dst, at, stream)
}

// ParseNativeView reads the body of a VIEW. The result is a copy.
func ParseNativeView(body []byte) (v NativeViewInfo, fault NativeFault) {
	r := reader{b: body}
	v.ID, v.Cause, v.Detail = r.viewID(), evs.Cause(r.u8()), evs.Detail(r.u8())
	r.zero(2)
	count := r.u32()
	v.Sets, v.Mine = r.u32(), r.u32()
	v.Group, v.Changed = string(r.name()), string(r.bytes())
	network := v.Cause == evs.CausedByNetwork
	switch {
	case r.fault != NativeFine:
	case v.Cause < evs.CausedByJoin || v.Cause > evs.CausedByNetwork:
		r.bad(NativeFaultIndex)
	case int64(count)*5 > int64(len(r.b)):
		r.bad(NativeFaultShort)
	case network != (v.Changed == ""), network != (v.Sets != 0), v.Sets > count, v.Mine >= max(v.Sets, 1):
		r.bad(NativeFaultIndex)
	}
	if r.fault != NativeFine {
		return NativeViewInfo{}, r.fault
	}
	v.Members = make([]string, 0, count)
	if network {
		v.SetOf = make([]uint32, 0, count)
	}
	for range count {
		set, name := r.u32(), r.name()
		if set >= max(v.Sets, 1) {
			r.bad(NativeFaultIndex)
		}
		if r.fault != NativeFine {
			return NativeViewInfo{}, r.fault
		}
		v.Members = append(v.Members, string(name))
		if network {
			v.SetOf = append(v.SetOf, set)
		}
	}
	if fault = r.end(); fault != NativeFine {
		return NativeViewInfo{}, fault
	}
	return v, NativeFine
}

// SetMembers returns the members of a set, in the order of the view.
func (v *NativeViewInfo) SetMembers(set uint32) (names []string) {
	for i, m := range v.Members {
		if v.SetOf == nil || v.SetOf[i] == set {
			names = append(names, m)
		}
	}
	return names
}

// NativeTransitionSize is the size of the TRANSITION frame of a group.
func NativeTransitionSize(group string) int { return NativeHeaderSize + 13 + len(group) }

// AppendNativeTransition writes the TRANSITION frame, the transitional signal of a group. id is the view that ends.
//
//	view id 3×4 · group (length 1, bytes)
func AppendNativeTransition(dst []byte, group string, id evs.ViewID) []byte {
	at := len(dst)
	return endNative(appendText(appendViewID(beginNative(dst, NativeTransition), LittleEndian, id), group), at, 0)
}

// ParseNativeTransition reads the body of a TRANSITION frame. The group aliases it.
func ParseNativeTransition(body []byte) (group []byte, id evs.ViewID, fault NativeFault) {
	r := reader{b: body}
	id, group = r.viewID(), r.name()
	return group, id, r.end()
}

// NativeSelfLeaveSize is the size of the SELF_LEAVE frame of a group.
func NativeSelfLeaveSize(group string) int { return NativeHeaderSize + 14 + len(group) }

// AppendNativeSelfLeave writes the SELF_LEAVE frame. The receiver has left the group or was evicted. id is the next
// view of the other members.
//
//	view id 3×4 · detail 1 · group (length 1, bytes)
func AppendNativeSelfLeave(dst []byte, group string, id evs.ViewID, why evs.Detail) []byte {
	at := len(dst)
	dst = append(appendViewID(beginNative(dst, NativeSelfLeave), LittleEndian, id), byte(why))
	return endNative(appendText(dst, group), at, 0)
}

// ParseNativeSelfLeave reads the body of a SELF_LEAVE frame. The group aliases it.
func ParseNativeSelfLeave(body []byte) (group []byte, id evs.ViewID, why evs.Detail, fault NativeFault) {
	r := reader{b: body}
	id, why, group = r.viewID(), evs.Detail(r.u8()), r.name()
	return group, id, why, r.end()
}

// NativePrimarySize is the greatest size of the PRIMARY frame.
const NativePrimarySize = NativeHeaderSize + 12

// AppendNativePrimary writes the PRIMARY frame. Its value holds for all following messages and views. ring is the number
// of the ring that gives the mark. It must be zero without NativeHello.WantsRing.
//
//	primary 1 · zero 3 · unless it is zero: ring 8
func AppendNativePrimary(dst []byte, p evs.Primary, ring uint64) []byte {
	at := len(dst)
	dst = append(beginNative(dst, NativePrimary), byte(p), 0, 0, 0)
	if ring != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, ring)
	}
	return endNative(dst, at, 0)
}

// ParseNativePrimary reads the body of a PRIMARY frame. It treats values of later versions as evs.PrimaryUnclaimed.
func ParseNativePrimary(body []byte) (p evs.Primary, ring uint64, fault NativeFault) {
	r := reader{b: body}
	if p = evs.Primary(r.u8()); p > evs.PrimaryYes {
		p = evs.PrimaryUnclaimed
	}
	r.zero(3)
	if len(r.b) >= 8 {
		ring = r.u64()
	}
	return p, ring, r.end()
}
