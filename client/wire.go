// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"evensong/internal/proto/frame"
)

// Limits of the Spread protocol.
const (
	// MaxGroups is the maximum number of destinations of a message.
	MaxGroups = 100
	// MaxGroupsEverywhere is the maximum number of destinations that both Evensong and Spread daemons accept. Spread
	// daemons silently drop messages with more destinations.
	MaxGroupsEverywhere = 43
	// MaxMessage is the maximum size of a message for all daemons: its data plus 32 bytes for each destination. To
	// one group, a message can carry 143,120 bytes of data.
	MaxMessage = 143_152
	// MaxMessageEvensong is the maximum for Evensong daemons, 143,920 bytes of data to one group. See
	// WithMaxMessage.
	MaxMessageEvensong = 143_952
	// MaxGroupName is the maximum length of a group name, in bytes.
	MaxGroupName = 31
	// MaxPrivateName is the maximum length of a private name, in bytes.
	MaxPrivateName = 10
)

func checkPrivateName(name string) error {
	if name == "" || frame.LegalUser(name) {
		return nil
	}
	if len(name) > MaxPrivateName {
		return &Error{Code: ErrIllegalName, Detail: fmt.Sprintf("%q has %d bytes; use at most %d", name, len(name), MaxPrivateName)}
	}
	return &Error{Code: ErrIllegalName, Detail: fmt.Sprintf("%q has an invalid character; use ASCII from '$' to '~'", name)}
}

// checkGroup checks the group of a join or leave. It returns the concrete type, so the caller can set Op.
func checkGroup(name string) *Error {
	if frame.LegalGroup(name) {
		return nil
	}
	return &Error{Code: ErrIllegalGroup, Err: frame.CheckGroup(name)}
}

// checkGroup applies the rules of the session's protocol.
func (c *Conn) checkGroup(name string) *Error {
	if c.native == nil {
		return checkGroup(name)
	}
	if frame.LegalNativeGroup(name) {
		return nil
	}
	return &Error{Code: ErrIllegalGroup, Detail: fmt.Sprintf("%.40q: use 1 to %d bytes of UTF-8 without control characters and #", name, frame.MaxNativeName)}
}

// checkDestination accepts group names and private groups.
func checkDestination(name string) *Error {
	if !strings.HasPrefix(name, "#") {
		return checkGroup(name)
	}
	if _, _, ok := frame.SplitPrivate(name); ok {
		return nil
	}
	if strings.HasPrefix(name, "#!") && len(name) < frame.NameSize && strings.Count(name, "#") == 2 {
		return nil // the short name of a session in the Evensong protocol
	}
	detail := fmt.Sprintf("%q is not a private group of the form #name#daemon", name)
	if len(name) >= frame.NameSize {
		detail += fmt.Sprintf(" with at most %d bytes", frame.NameSize-1)
	}
	return &Error{Code: ErrIllegalGroup, Detail: detail}
}

// hostOrder is this machine's byte order.
var hostOrder = func() frame.Order {
	if binary.NativeEndian.Uint16([]byte{1, 0}) == 1 {
		return frame.LittleEndian
	}
	return frame.BigEndian
}()

// eventBytes is the size of an event in the receive queue beyond its frame: the Go structs.
const eventBytes = 160

// next is the decoder of the Spread protocol. It returns nil if the frame at head is incomplete. The event shares no
// memory with the buffer. It skips unknown kinds of frames (client-protocol 5.7).
func (r *reader) next() (Event, int, error) {
	var m frame.Message
	for {
		b := r.buf[r.head:r.tail]
		r.need = frame.HeaderSize
		if len(b) < frame.HeaderSize {
			return nil, 0, nil
		}
		m.Parse(b)
		if fault := m.CheckDaemon(); fault != frame.FaultNone {
			return nil, 0, &Error{Op: "receive", Code: ErrIllegalMessage, Detail: fault.String()}
		}
		r.need += m.BodySize()
		if len(b) < r.need {
			data := frame.HeaderSize + frame.NameSize*int(m.NumGroups)
			if length, got := r.need-data, len(b)-data; got >= 0 && m.Type.Kind() == frame.KindRegular && worthBeginning(length, got) {
				m.Split(b[frame.HeaderSize:])
				r.begin(r.message(&m, r.newMessage(m.Data, length)), got, r.need+eventBytes)
			}
			return nil, 0, nil
		}
		m.Split(b[frame.HeaderSize:r.need])
		size := r.need
		r.head += size
		r.need = frame.HeaderSize
		ev, err := r.frameEvent(&m)
		if ev != nil || err != nil {
			return ev, size + eventBytes, err
		}
	}
}

// frameEvent converts a frame to an event. It returns nil for an unknown kind, and for a probe.
func (r *reader) frameEvent(m *frame.Message) (Event, error) {
	w := r.conn.opts.watchdog
	if w != nil && w.takeProbe(m, r.conn.privateGroup) {
		return nil, nil
	}
	switch m.Type.Kind() {
	case frame.KindRegular:
		return r.message(m, r.newMessage(m.Data, len(m.Data))), nil
	case frame.KindReject:
		return r.rejected(m), nil
	case frame.KindView:
		v, mine, err := frame.ParseView(m)
		if err != nil {
			return nil, &Error{Op: "receive", Code: ErrIllegalMessage, Err: err}
		}
		view := &View{Group: v.Group, ID: ViewID(v.ID), Members: v.Members, VSSets: v.Sets, Mine: mine}
		changed, _ := v.Changed()
		view.setCause(v.Cause, changed)
		return view, nil
	case frame.KindTransition:
		// A body that is too short leaves the zero ID: which view ends is known without it.
		id, _ := frame.ParseTransition(m)
		return &Transition{Group: r.names.get(m.Name), ID: ViewID(id)}, nil
	case frame.KindSelfLeave:
		return &SelfLeave{Group: r.names.get(m.Name)}, nil
	case frame.KindUnknown:
		return nil, nil
	}
	panic("client: unhandled kind of frame " + m.Type.Kind().String())
}

// newMessage returns a message for length bytes of data, of which first is a part.
func (r *reader) newMessage(first []byte, length int) *Message {
	ev := newMessage(r.conn.opts.pooled, length)
	copy(ev.Data, first)
	return ev
}

// message sets all fields of ev except its data.
func (r *reader) message(m *frame.Message, ev *Message) *Message {
	ev.Sender = r.names.get(m.Name)
	ev.Groups = ev.one[:0:1]
	for _, g := range m.Groups.All() {
		ev.Groups = append(ev.Groups, r.names.get(g))
	}
	ev.Service = Service(m.Type)
	ev.Type = m.Hint.MessType()
	ev.EndianMismatch = m.Hint.Order() != hostOrder
	return ev
}

func (r *reader) rejected(m *frame.Message) *Rejected {
	ev := &Rejected{Request: RequestMulticast, Groups: m.Groups.Strings()}
	// The daemon puts the sender after the destinations (client-protocol 4.6).
	if n := len(ev.Groups); n > 0 && ev.Groups[n-1] == r.conn.privateGroup {
		ev.Groups = ev.Groups[:n-1]
	}
	switch {
	case m.OldType&frame.MaskRegular != 0:
		ev.Service, ev.Type, ev.Data = Service(m.OldType), m.Hint.MessType(), slices.Clone(m.Data)
	case m.OldType&(frame.TypeCausedByJoin|frame.TypeJoin) != 0:
		ev.Request = RequestJoin
	case m.OldType&(frame.TypeCausedByLeave|frame.TypeLeave) != 0:
		ev.Request = RequestLeave
	}
	return ev
}
