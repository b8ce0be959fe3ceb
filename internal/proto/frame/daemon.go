// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"evensong/internal/proto/evs"
)

// AppendRegular writes a message for its receivers (client-protocol 5.1): the type word as sent but little-endian, the
// sender's private name, all destinations, and the unchanged hint word. The names have no padding.
func AppendRegular[T ~string | ~[]byte](dst []byte, t Type, sender T, hint Hint, groups [][]byte, data []byte) []byte {
	return append(AppendRegularHead(dst, t, sender, hint, groups, len(data)), data...)
}

// AppendRegularHead writes a message without its data. The caller has the data, of this size, directly after the
// appended bytes.
func AppendRegularHead[T ~string | ~[]byte](dst []byte, t Type, sender T, hint Hint, groups [][]byte, data int) []byte {
	dst = appendHead(dst, t, sender, len(groups), hint, data)
	for _, g := range groups {
		dst = AppendName(dst, g)
	}
	return dst
}

// RejectSize is the size of a reject message.
func RejectSize(groups Groups, data int) int {
	return HeaderSize + 4 + NameSize*min(groups.Len()+1, MaxGroups) + data
}

// AppendRejectMessage writes the answer to a request that the access rules refuse (client-protocol 4.6). It is the
// request with type REJECT. Its old type follows in four bytes that data_len does not count. The last group is the
// sender's private name. SELF_DISCARD stays in both type words.
//
// Deviation: if the list of groups is full, it does not get the sender's name, which is also in the header. A Spread
// daemon overwrites the last group with it.
func AppendRejectMessage(dst []byte, t Type, private string, hint Hint, groups Groups, data []byte) []byte {
	full := groups.Len() >= MaxGroups
	old := t
	switch {
	case t&TypeJoin != 0:
		old = t&^TypeJoin | TypeCausedByJoin
	case t&TypeLeave != 0:
		old = t&^TypeLeave | TypeCausedByLeave
	}
	dst = appendHead(dst, TypeReject|t&TypeSelfDiscard, private, min(groups.Len()+1, MaxGroups), hint, len(data))
	dst = LittleEndian.AppendUint32(dst, uint32(old)&^Mark|Mark)
	dst = appendGroups(dst, groups)
	if !full {
		dst = AppendName(dst, private)
	}
	return append(dst, data...)
}

// TransitionSize is the size of a transitional signal.
const TransitionSize = HeaderSize + 12

// AppendTransition writes the transitional signal of a group (client-protocol 5.4). id is the view that ends.
func AppendTransition(dst []byte, group string, id evs.ViewID) []byte {
	dst = appendHead(dst, TypeTransition, group, 0, NewHint(0, LittleEndian), 12)
	return appendViewID(dst, LittleEndian, id)
}

// AppendSelfLeave writes the answer to a leave: 48 bytes without a body (client-protocol 5.5).
func AppendSelfLeave(dst []byte, group string) []byte {
	return appendHead(dst, TypeCausedByLeave, group, 0, NewHint(0, LittleEndian), 0)
}

func appendViewID(dst []byte, o Order, id evs.ViewID) []byte {
	for _, w := range id {
		dst = o.AppendUint32(dst, w)
	}
	return dst
}

// View is a regular membership message (client-protocol 5.3).
//
// For the causes join, leave and disconnect, there is one set with one name: the member that joined, left or
// disconnected. For the cause network, the sets group the members by their previous view.
type View struct {
	Group   string
	Cause   evs.Cause
	ID      evs.ViewID
	Members []string
	Sets    [][]string
	Order   Order // byte order; tests use big-endian to play another daemon
}

// Offsets in the data of a view. The offset of the receiver's set counts from viewSets.
const (
	viewCount = 12
	viewMine  = 16
	viewSets  = 20
)

// Size returns the size of the whole frame.
func (v *View) Size() int {
	n := HeaderSize + NameSize*len(v.Members) + viewSets
	for _, s := range v.Sets {
		n += 4 + NameSize*len(s)
	}
	return n
}

// AppendView writes the view for members of the set with number mine. The members at one daemon are in one set, except
// in interim views.
func AppendView(dst []byte, v *View, mine int) []byte {
	h := Header{Type: TypeRegMemb | TypeOfCause(v.Cause), Order: v.Order, Name: []byte(v.Group)}
	h.NumGroups, h.Hint = int32(len(v.Members)), NewHint(0, v.Order)
	h.DataLen = int32(v.Size() - HeaderSize - NameSize*len(v.Members))
	dst = h.Append(dst)
	for _, m := range v.Members {
		dst = AppendName(dst, m)
	}
	dst = appendViewID(dst, v.Order, v.ID)
	dst = v.Order.AppendUint32(dst, uint32(len(v.Sets)))
	at := uint32(0) // offset of the receiver's set
	for _, s := range v.Sets[:mine] {
		at += 4 + NameSize*uint32(len(s))
	}
	dst = v.Order.AppendUint32(dst, at)
	for _, s := range v.Sets {
		dst = v.Order.AppendUint32(dst, uint32(len(s)))
		for _, m := range s {
			dst = AppendName(dst, m)
		}
	}
	return dst
}
