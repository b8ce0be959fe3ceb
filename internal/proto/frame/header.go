// SPDX-License-Identifier: Apache-2.0

package frame

import "math/bits"

// Sizes and limits (client-protocol 3.5).
const (
	HeaderSize = 48
	// MaxGroups is the maximum number of destinations of a message.
	MaxGroups = 100
	// MaxBody is the maximum size of names and data together, from a client to a daemon. Each name has 32 bytes.
	MaxBody = 144000 - HeaderSize
	// SafeGroups and SafeBody are the limits of a Spread daemon of version 4.4.0. It drops messages with more groups,
	// and crashes after more bytes. Clients that may connect to one must respect these limits.
	SafeGroups = 43
	SafeBody   = 100*1432 - HeaderSize
	// MaxReceivedNames and MaxReceivedData are a client's limits for frames from a daemon. A list of members can have
	// more than 100 names, and its data repeats them (client-protocol 5.7).
	MaxReceivedNames = 1 << 20
	MaxReceivedData  = 1 << 26
)

// Header is the fixed part of a frame.
type Header struct {
	Type      Type   // without the mark
	Order     Order  // of the type, the counts and the integers in membership data; Append uses it
	HalfMark  bool   // the type word has half of a mark, so its order is unknown
	Name      []byte // without padding; Parse aliases its input
	NumGroups int32
	Hint      Hint // as sent, with its own mark
	DataLen   int32
}

// ParseHeader is Parse for callers that can afford a copy.
func ParseHeader(b []byte) (h Header) {
	h.Parse(b)
	return h
}

// Parse reads the first 48 bytes of b, which must be there. It does not check them: see CheckClient and CheckDaemon.
// The name aliases b. Parse writes in place, because copying a header that was just written in small stores is slow.
func (h *Header) Parse(b []byte) {
	b = b[:HeaderSize]
	o, ok := markedOrder(b)
	h.Order, h.HalfMark = o, !ok
	h.Type = Type(o.Uint32(b) &^ Mark)
	h.Name = Name(b[4 : 4+NameSize])
	h.NumGroups = int32(o.Uint32(b[36:]))
	h.Hint = Hint(b[40:44])
	h.DataLen = int32(o.Uint32(b[44:]))
}

// Append writes the header in the byte order h.Order.
func (h *Header) Append(dst []byte) []byte {
	dst = h.Order.AppendUint32(dst, uint32(h.Type)&^Mark|h.Order.mark())
	dst = AppendName(dst, h.Name)
	dst = h.Order.AppendUint32(dst, uint32(h.NumGroups))
	dst = append(dst, h.Hint[:]...)
	return h.Order.AppendUint32(dst, uint32(h.DataLen))
}

// Fault is an error in a header. Zero means none.
type Fault uint8

// The faults, in the order in which headers are checked (client-protocol 4.5).
const (
	FaultNone Fault = iota
	FaultMark
	FaultService
	FaultDaemonOnly
	FaultNameForm
	FaultNameOther
	FaultGroups
	FaultHint
	FaultLength
)

var faultTexts = [...]string{
	FaultNone:       "nothing wrong",
	FaultMark:       "the byte-order mark in the type field is invalid",
	FaultService:    "the type field must have exactly one service or command",
	FaultDaemonOnly: "the type field has bits that only daemons can set",
	FaultNameForm:   "the name field does not have the form #user#daemon",
	FaultNameOther:  "the name field is not this session's private name",
	FaultGroups:     "the number of groups is out of range",
	FaultHint:       "the hint field has bits outside the message type",
	FaultLength:     "the length of data and names is out of range",
}

// String returns a sentence without a full stop.
func (f Fault) String() string { return faultTexts[f] }

// CheckClient checks a header from a client (client-protocol 4.5, and 4.6 where a Spread daemon behaves wrongly).
// private is the private name of the session. It does not allocate.
func (h *Header) CheckClient(private string) Fault {
	t := h.Type
	switch {
	case h.HalfMark:
		return FaultMark
	case bits.OnesCount32(uint32(t&(MaskRegular|MaskCommand))) != 1:
		// Rule 1. It refuses several services, several commands, and a service together with a command.
		return FaultService
	case t&MaskDaemonOnly != 0:
		return FaultDaemonOnly
	case string(h.Name) != private:
		if _, _, ok := SplitPrivate(h.Name); !ok {
			return FaultNameForm
		}
		return FaultNameOther
	case h.NumGroups < 0 || h.NumGroups > MaxGroups:
		return FaultGroups
	case !h.Hint.Valid():
		return FaultHint
	case h.DataLen < 0 || int64(h.DataLen)+NameSize*int64(h.NumGroups) > MaxBody:
		return FaultLength
	}
	return FaultNone
}

// CheckDaemon checks a header from a daemon (client-protocol 5.7). Afterwards BodySize is between zero and about 100
// MB. Allocate memory for a body as it arrives, so that a wrong length costs nothing.
func (h *Header) CheckDaemon() Fault {
	switch {
	case h.HalfMark:
		return FaultMark
	case h.NumGroups < 0 || h.NumGroups > MaxReceivedNames:
		return FaultGroups
	case h.DataLen < 0 || h.DataLen > MaxReceivedData:
		return FaultLength
	}
	return FaultNone
}

// BodySize returns the number of bytes after the header, which must have passed a check. A reject message has four
// bytes more than its header says (client-protocol 4.6).
func (h *Header) BodySize() int {
	n := NameSize*int(h.NumGroups) + int(h.DataLen)
	if h.Type&TypeReject != 0 {
		n += 4
	}
	return n
}

// Message is a decoded frame. Its slices alias the input of Parse.
type Message struct {
	Header
	OldType Type // of reject messages: the request's type, with CAUSED_BY_JOIN for JOIN, CAUSED_BY_LEAVE for LEAVE
	Groups  Groups
	Data    []byte
}

// Split decodes the body that belongs to m's header, which must have passed a check. body must have BodySize bytes. A
// regular message needs only the destinations. Then Data is the part of the data in body.
func (m *Message) Split(body []byte) {
	m.OldType = 0
	if m.Type&TypeReject != 0 {
		m.OldType = Type(m.Order.Uint32(body) &^ Mark)
		body = body[4:]
	}
	names := NameSize * int(m.NumGroups)
	m.Groups = Groups(body[:names:names])
	end := min(names+int(m.DataLen), len(body))
	m.Data = body[names:end:end]
}

// ParseReceived reads a frame from a daemon from the start of b. n is its size, or zero if it is incomplete or has a
// fault.
func ParseReceived(b []byte) (m Message, n int, fault Fault) {
	if len(b) < HeaderSize {
		return m, 0, FaultNone
	}
	m.Parse(b)
	if fault = m.CheckDaemon(); fault != FaultNone {
		return Message{}, 0, fault
	}
	size := m.BodySize()
	if len(b)-HeaderSize < size {
		return Message{}, 0, FaultNone
	}
	m.Split(b[HeaderSize : HeaderSize+size])
	return m, HeaderSize + size, FaultNone
}

// Append writes the frame in the header's byte order. It counts Groups and Data, and ignores the counts in the header.
// The result has the same bytes as the input of Parse, except for the padding of names.
func (m *Message) Append(dst []byte) []byte {
	h := m.Header
	h.NumGroups, h.DataLen = int32(m.Groups.Len()), int32(len(m.Data))
	dst = h.Append(dst)
	if h.Type&TypeReject != 0 {
		dst = h.Order.AppendUint32(dst, uint32(m.OldType)&^Mark|h.Order.mark())
	}
	dst = appendGroups(dst, m.Groups)
	return append(dst, m.Data...)
}
