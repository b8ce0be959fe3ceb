// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"strconv"

	"evensong/internal/proto/evs"
)

// NativeStatus is the outcome of a request at its place in the order.
type NativeStatus uint8

// The outcomes.
const (
	NativeDone      NativeStatus = 0 // the view has changed
	NativeUnchanged NativeStatus = 1 // join: already a member; leave, evict: not a member
	NativeVoid      NativeStatus = 2 // evict: the group has another view
	NativeForbidden NativeStatus = 3 // evict: the requesting session is not a member of the group
)

// String returns the outcome in lower case.
func (s NativeStatus) String() string {
	switch s {
	case NativeDone:
		return "done"
	case NativeUnchanged:
		return "unchanged"
	case NativeVoid:
		return "void"
	case NativeForbidden:
		return "forbidden"
	}
	return "NativeStatus(" + strconv.Itoa(int(s)) + ")"
}

// NativeAckInfo answers a join, leave or evict at its place in the order. It follows the view or self-leave that the
// request caused.
//
//	request 4 · status 1 · zero 3 · view id 3×4
type NativeAckInfo struct {
	Request uint32
	Status  NativeStatus
	View    evs.ViewID // of the group after the request; zero if the group has no members
}

// NativeAckSize is the size of the ACK frame.
const NativeAckSize = NativeHeaderSize + 20

// AppendNativeAck writes the ACK frame.
func AppendNativeAck(dst []byte, a NativeAckInfo) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeAck), a.Request)
	return endNative(appendViewID(append(dst, byte(a.Status), 0, 0, 0), LittleEndian, a.View), at, 0)
}

// ParseNativeAck reads the body of an ACK frame.
func ParseNativeAck(body []byte) (a NativeAckInfo, fault NativeFault) {
	r := reader{b: body}
	a.Request, a.Status = r.u32(), NativeStatus(r.u8())
	r.zero(3)
	a.View = r.viewID()
	return a, r.end()
}

// NativeReceiptSize is the size of the RECEIPT frame.
const NativeReceiptSize = NativeHeaderSize + 4

// AppendNativeReceipt writes the RECEIPT frame. It says that this daemon has delivered the message with this request
// number, with the guarantee of its service.
//
//	request 4
func AppendNativeReceipt(dst []byte, request uint32) []byte {
	return appendNumber(dst, NativeReceipt, request)
}

// ParseNativeReceipt reads the body of a RECEIPT frame.
func ParseNativeReceipt(body []byte) (request uint32, fault NativeFault) {
	return ParseNativeNumber(body)
}

// NativeRejectInfo says that the daemon refused a request, which had no effect. The session continues. After
// ParseNativeReject, Group aliases its input.
//
//	request 4 · code 1 (signed) · frame type 1 · group (length 1, bytes) · sentence, to the end
type NativeRejectInfo struct {
	Request  uint32
	Code     Code
	Type     NativeType // type of the refused request
	Group    []byte     // group of the request; the first destination of a message
	Sentence string
}

// NativeRejectSize returns the maximum size of the REJECT frame.
func NativeRejectSize(r *NativeRejectInfo) int {
	return NativeHeaderSize + 7 + len(r.Group) + len(r.Sentence)
}

// AppendNativeReject writes the REJECT frame.
func AppendNativeReject(dst []byte, i *NativeRejectInfo) []byte {
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(beginNative(dst, NativeReject), i.Request)
	dst = appendText(append(dst, i.Code.Byte(), byte(i.Type)), i.Group)
	return endNative(append(dst, cutText(i.Sentence)...), at, 0)
}

// ParseNativeReject reads the body of a REJECT frame.
func ParseNativeReject(body []byte) (i NativeRejectInfo, fault NativeFault) {
	r := reader{b: body}
	i = NativeRejectInfo{Request: r.u32(), Code: Code(r.u8()), Type: NativeType(r.u8()), Group: r.bytes()}
	i.Sentence = r.sentence()
	return i, r.end()
}

// NativeQueryFlags describe the answer to a query.
type NativeQueryFlags uint8

// The flags.
const (
	NativeQueryMore     NativeQueryFlags = 1 // there are further entries; request the next page
	NativeQuerySettling NativeQueryFlags = 2 // daemons are exchanging their tables, so the answer can change soon
	NativeQueryNone     NativeQueryFlags = 4 // there is no such group
)

const nativeQueryFlags = NativeQueryMore | NativeQuerySettling | NativeQueryNone

// NativePage is the maximum size of the entries in an answer to a query, in bytes. Every page has at least one entry.
const NativePage = 60 << 10

// NativeGroupEntry is one group of a GROUPS frame.
type NativeGroupEntry struct {
	Name    string
	View    evs.ViewID
	Members uint32
}

// Size returns the entry's size on the wire.
func (e *NativeGroupEntry) Size() int { return 17 + len(e.Name) }

// NativeGroupList answers LIST_GROUPS.
//
//	request 4 · flags 1 · zero 1 · count 2 · per group: view id 3×4 · members 4 · name (length 1, bytes)
type NativeGroupList struct {
	Request uint32
	Flags   NativeQueryFlags
	Groups  []NativeGroupEntry
}

// Size returns the size of the frame.
func (l *NativeGroupList) Size() int {
	n := 8
	for i := range l.Groups {
		n += l.Groups[i].Size()
	}
	return NativeSize(n)
}

// AppendNativeGroups writes the GROUPS frame.
func AppendNativeGroups(dst []byte, l *NativeGroupList) []byte {
	at, le := len(dst), binary.LittleEndian
	dst = append(le.AppendUint32(beginNative(dst, NativeGroups), l.Request), byte(l.Flags), 0)
	dst = le.AppendUint16(dst, uint16(len(l.Groups)))
	for i := range l.Groups {
		e := &l.Groups[i]
		dst = le.AppendUint32(appendViewID(dst, LittleEndian, e.View), e.Members)
		dst = appendText(dst, e.Name)
	}
	return endNative(dst, at, 1)
}

// ParseNativeGroups reads the body of a GROUPS frame. The result is a copy.
func ParseNativeGroups(body []byte) (l NativeGroupList, fault NativeFault) {
	r := reader{b: body}
	l.Request, l.Flags = r.u32(), NativeQueryFlags(r.u8())
	r.zero(1)
	if l.Flags&^nativeQueryFlags != 0 {
		r.bad(NativeFaultFlags)
	}
	for range r.u16() {
		e := NativeGroupEntry{View: r.viewID(), Members: r.u32(), Name: string(r.name())}
		if r.fault != NativeFine {
			break
		}
		l.Groups = append(l.Groups, e)
	}
	if fault = r.end(); fault != NativeFine {
		return NativeGroupList{}, fault
	}
	return l, NativeFine
}

// NativeMemberList answers LIST_MEMBERS. Pages with the same View belong together. If View changes, request the first
// page again.
//
//	request 4 · flags 1 · zero 1 · count 2 · first 4 · total 4 · view id 3×4 · names (length 1, bytes each)
type NativeMemberList struct {
	Request uint32
	Flags   NativeQueryFlags
	First   uint32 // number of the first member in this page
	Total   uint32 // number of members of the group
	View    evs.ViewID
	Members []string
}

// Size returns the size of the frame.
func (l *NativeMemberList) Size() int {
	n := 28
	for _, s := range l.Members {
		n += 1 + len(s)
	}
	return NativeSize(n)
}

// AppendNativeMembers writes the MEMBERS frame.
func AppendNativeMembers(dst []byte, l *NativeMemberList) []byte {
	at, le := len(dst), binary.LittleEndian
	dst = append(le.AppendUint32(beginNative(dst, NativeMembers), l.Request), byte(l.Flags), 0)
	dst = le.AppendUint16(dst, uint16(len(l.Members)))
	dst = le.AppendUint32(le.AppendUint32(dst, l.First), l.Total)
	dst = appendViewID(dst, LittleEndian, l.View)
	for _, s := range l.Members {
		dst = appendText(dst, s)
	}
	return endNative(dst, at, 1)
}

// ParseNativeMembers reads the body of a MEMBERS frame. The result is a copy.
func ParseNativeMembers(body []byte) (l NativeMemberList, fault NativeFault) {
	r := reader{b: body}
	l.Request, l.Flags = r.u32(), NativeQueryFlags(r.u8())
	r.zero(1)
	if l.Flags&^nativeQueryFlags != 0 {
		r.bad(NativeFaultFlags)
	}
	count := int(r.u16())
	l.First, l.Total, l.View = r.u32(), r.u32(), r.viewID()
	names := r.names(count)
	if fault = r.end(); fault != NativeFine {
		return NativeMemberList{}, fault
	}
	l.Members = names.Strings()
	return l, NativeFine
}
