// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
)

// appendCommand writes a header and one group. A command has no data, and its hint word has only the byte-order mark.
func appendCommand(dst []byte, t Type, private, group string) []byte {
	dst = appendHead(dst, t, private, 1, NewHint(0, LittleEndian), 0)
	return AppendName(dst, group)
}

// appendHead writes a header in little-endian order, like Header.Append. It also accepts names that are strings,
// without an allocation.
func appendHead[T ~string | ~[]byte](dst []byte, t Type, name T, groups int, hint Hint, data int) []byte {
	dst = append(dst, make([]byte, HeaderSize)...) // no allocation
	h := (*[HeaderSize]byte)(dst[len(dst)-HeaderSize:])
	binary.LittleEndian.PutUint32(h[:], uint32(t)&^Mark|Mark)
	copy(h[4:4+MaxGroupName], name)
	binary.LittleEndian.PutUint32(h[4+NameSize:], uint32(groups))
	copy(h[8+NameSize:], hint[:])
	binary.LittleEndian.PutUint32(h[12+NameSize:], uint32(data))
	return dst
}

// CommandSize is the size of a join, leave or kill.
const CommandSize = HeaderSize + NameSize

// AppendJoin writes a join (client-protocol 4.1). private is the sender's private name. See CheckGroup.
func AppendJoin(dst []byte, private, group string) []byte {
	return appendCommand(dst, TypeJoin, private, group)
}

// AppendLeave writes a leave (client-protocol 4.2).
func AppendLeave(dst []byte, private, group string) []byte {
	return appendCommand(dst, TypeLeave, private, group)
}

// AppendKill writes a disconnect (client-protocol 4.3).
func AppendKill(dst []byte, private string) []byte {
	return appendCommand(dst, TypeKill, private, private)
}

// MulticastSize returns the size of a message, from a client or to one.
func MulticastSize(groups, data int) int { return HeaderSize + NameSize*groups + data }

// AppendMulticast writes a multicast whose data is the concatenation of parts (client-protocol 4.4).
func AppendMulticast(dst []byte, private string, t Type, messType int16, groups []string, parts ...[]byte) []byte {
	data := 0
	for _, p := range parts {
		data += len(p)
	}
	dst = appendHead(dst, t, private, len(groups), NewHint(messType, LittleEndian), data)
	for _, g := range groups {
		dst = AppendName(dst, g)
	}
	for _, p := range parts {
		dst = append(dst, p...)
	}
	return dst
}

// MulticastType returns the type word for a service.
func MulticastType(s evs.Service, selfDiscard bool) Type {
	t := TypeOf(s)
	if selfDiscard {
		t |= TypeSelfDiscard
	}
	return t
}
