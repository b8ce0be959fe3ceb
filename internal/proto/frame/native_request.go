// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"math/bits"

	"evensong/internal/proto/evs"
)

// Capabilities that a hello can request. A daemon that does not offer one refuses the client and names it.
const (
	NativeCapEvict   = "evict"   // EVICT
	NativeCapQuery   = "query"   // LIST_GROUPS, LIST_MEMBERS
	NativeCapReceipt = "receipt" // RECEIPT answers a MULTICAST with a request number
	NativeCapPrimary = "primary" // PRIMARY
	NativeCapData    = "data"    // replicated data
)

// NativeCapLarge follows NativeCapData in a welcome, unasked. The daemon takes updates above update.MaxSmallUpdate.
const NativeCapLarge = "large"

// AppendNativePing writes the PING frame. A PONG returns its eight bytes.
func AppendNativePing(dst []byte, token [8]byte) []byte { return appendToken(dst, NativePing, token) }

// AppendNativePong writes the PONG frame.
func AppendNativePong(dst []byte, token [8]byte) []byte { return appendToken(dst, NativePong, token) }

func appendToken(dst []byte, t NativeType, token [8]byte) []byte {
	at := len(dst)
	return endNative(append(beginNative(dst, t), token[:]...), at, 0)
}

// ParseNativeToken reads the body of a PING or PONG frame.
func ParseNativeToken(body []byte) (token [8]byte, fault NativeFault) {
	r := reader{b: body}
	copy(token[:], r.take(8))
	return token, r.end()
}

// AppendNativeBye writes the BYE frame, which has no body.
func AppendNativeBye(dst []byte) []byte {
	at := len(dst)
	return endNative(beginNative(dst, NativeBye), at, 0)
}

// ParseNativeBye reads the body of a BYE frame.
func ParseNativeBye(body []byte) NativeFault {
	r := reader{b: body}
	return r.end()
}

// AppendNativeJoin writes the JOIN frame. The answer repeats request. Zero requests no answer.
//
//	request 4 · group (length 1, bytes)
func AppendNativeJoin(dst []byte, request uint32, group string) []byte {
	return appendNativeGroup(dst, NativeJoin, request, group)
}

// AppendNativeLeave writes the LEAVE frame, which has the layout of JOIN.
func AppendNativeLeave(dst []byte, request uint32, group string) []byte {
	return appendNativeGroup(dst, NativeLeave, request, group)
}

func appendNativeGroup(dst []byte, t NativeType, request uint32, group string) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, t), request)
	return endNative(appendText(dst, group), at, 0)
}

// ParseNativeGroup reads the body of a JOIN or LEAVE frame. The group aliases it. ParseNativeGroup does not check the
// name.
func ParseNativeGroup(body []byte) (request uint32, group []byte, fault NativeFault) {
	r := reader{b: body}
	request, group = r.u32(), r.bytes()
	return request, group, r.end()
}

// NativeCast is a message from a client to its daemon. After ParseNativeMulticast, Groups and Data alias its input.
//
//	request 4 · type word 4 · hint 4 · number of groups 2 · zero 2
//	groups (length 1, bytes each) · data, to the end
type NativeCast struct {
	Request uint32 // the receipt or refusal repeats it; zero: no receipt
	Type    Type   // one service, optionally SELF_DISCARD, and bits that daemons pass on; without a byte-order mark
	Hint    Hint   // message type, in the byte order of the data
	Groups  NativeNames
	Count   int // number of groups
	Data    []byte
}

// nativeCastHeader is the size of the fixed fields.
const nativeCastHeader = 16

// NativeMulticastSize returns the size of the bytes that AppendNativeMulticast writes.
func NativeMulticastSize(groups []string, data int) int {
	n := nativeCastHeader + data
	for _, g := range groups {
		n += 1 + len(g)
	}
	return NativeSize(n)
}

// AppendNativeMulticast writes a MULTICAST frame. If one frame cannot hold it, it is sent in pieces with the number
// stream, which no incomplete body may have. Names have at most 255 bytes.
func AppendNativeMulticast(dst []byte, stream uint16, request uint32, t Type, hint Hint, groups []string, data []byte) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeMulticast), request)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(t)&^Mark)
	dst = append(dst, hint[:]...)
	dst = append(binary.LittleEndian.AppendUint16(dst, uint16(len(groups))), 0, 0)
	for _, g := range groups {
		dst = appendText(dst, g)
	}
	return endNative(append(dst, data...), at, stream)
}

// ParseNativeMulticast reads the body of a MULTICAST and checks all rules that concern the message alone. Destinations
// can have any bytes, as in the Spread protocol. A name that no session can join has no receivers.
func ParseNativeMulticast(body []byte) (c NativeCast, fault NativeFault) {
	r := reader{b: body}
	c.Request, c.Type = r.u32(), Type(r.u32())
	copy(c.Hint[:], r.take(4))
	c.Count = int(r.u16())
	r.zero(2)
	if c.Count > MaxNativeGroups {
		return c, NativeFaultCount
	}
	c.Groups, c.Data = r.names(c.Count), r.rest()
	switch {
	case r.fault != NativeFine:
	case bits.OnesCount32(uint32(c.Type&MaskRegular)) != 1 || c.Type&(MaskCommand|MaskDaemonOnly) != 0 || uint32(c.Type)&Mark != 0:
		r.bad(NativeFaultService)
	case !c.Hint.Valid():
		r.bad(NativeFaultHint)
	}
	return c, r.end()
}

// NativeEviction requests that Member leaves Group. It has an effect only if View is still the group's view at the
// request's place in the order (VS-8). After ParseNativeEvict the names alias its input.
//
//	request 4 · view id 3×4 · group · member  (length 1, bytes each)
type NativeEviction struct {
	Request       uint32
	View          evs.ViewID
	Group, Member []byte
}

// AppendNativeEvict writes the EVICT frame.
func AppendNativeEvict(dst []byte, request uint32, view evs.ViewID, group, member string) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeEvict), request)
	dst = appendViewID(dst, LittleEndian, view)
	return endNative(appendText(appendText(dst, group), member), at, 0)
}

// ParseNativeEvict reads the body of an EVICT frame.
func ParseNativeEvict(body []byte) (e NativeEviction, fault NativeFault) {
	r := reader{b: body}
	e = NativeEviction{Request: r.u32(), View: r.viewID(), Group: r.bytes(), Member: r.bytes()}
	return e, r.end()
}

func (r *reader) viewID() (id evs.ViewID) {
	for i := range id {
		id[i] = r.u32()
	}
	return id
}

// NativeGroupQuery requests the names of groups after After, in the order of their bytes. After aliases the input of
// ParseNativeListGroups.
//
//	request 4 · most 2 · after (length 1, bytes)
type NativeGroupQuery struct {
	Request uint32
	Most    int // maximum number of entries in the answer; zero: as many as fit
	After   []byte
}

// AppendNativeListGroups writes the LIST_GROUPS frame. after is empty for the first page. For each further page, it is
// the last name of the previous one.
func AppendNativeListGroups(dst []byte, request uint32, most uint16, after string) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeListGroups), request)
	dst = binary.LittleEndian.AppendUint16(dst, most)
	return endNative(appendText(dst, after), at, 0)
}

// ParseNativeListGroups reads the body of a LIST_GROUPS frame.
func ParseNativeListGroups(body []byte) (q NativeGroupQuery, fault NativeFault) {
	r := reader{b: body}
	q = NativeGroupQuery{Request: r.u32(), Most: int(r.u16()), After: r.bytes()}
	return q, r.end()
}

// NativeMemberQuery requests members of a group, from number First on, in the order of views. Group aliases the input
// of ParseNativeListMembers.
//
//	request 4 · first 4 · most 2 · group (length 1, bytes)
type NativeMemberQuery struct {
	Request uint32
	First   uint32
	Most    int // as in NativeGroupQuery
	Group   []byte
}

// AppendNativeListMembers writes the LIST_MEMBERS frame. first is zero for the first page.
func AppendNativeListMembers(dst []byte, request, first uint32, most uint16, group string) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeListMembers), request)
	dst = binary.LittleEndian.AppendUint32(dst, first)
	dst = binary.LittleEndian.AppendUint16(dst, most)
	return endNative(appendText(dst, group), at, 0)
}

// ParseNativeListMembers reads the body of a LIST_MEMBERS frame.
func ParseNativeListMembers(body []byte) (q NativeMemberQuery, fault NativeFault) {
	r := reader{b: body}
	q = NativeMemberQuery{Request: r.u32(), First: r.u32(), Most: int(r.u16()), Group: r.bytes()}
	return q, r.end()
}
