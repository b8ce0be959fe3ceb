// SPDX-License-Identifier: Apache-2.0

package client

import (
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// nextNative is the decoder of the Evensong protocol. It handles answers and signs of life itself.
func (r *reader) nextNative() (Event, int, error) {
	for {
		b := r.buf[r.head:r.tail]
		r.need = frame.NativeHeaderSize
		if len(b) < frame.NativeHeaderSize {
			return nil, 0, nil
		}
		h, fault := frame.ParseNativeHeader(b)
		if fault == frame.NativeFine && !h.Type.FromDaemon() {
			fault = frame.NativeFaultType
		}
		if fault != frame.NativeFine {
			return nil, 0, nativeIllegal(h.Type, fault)
		}
		r.need += h.Length
		if len(b) < r.need {
			if missing := r.need - len(b); missing >= directBytes && h.Type == frame.NativeMessage && h.Stream == 0 {
				// A fault is most likely that the names are not all there; any other one is found when the frame is.
				m, fault := frame.ParseNativeMessage(b[frame.NativeHeaderSize:])
				if length := len(m.Data) + missing; fault == frame.NativeFine && worthBeginning(length, len(m.Data)) {
					r.begin(r.nativeMessage(&m, r.newMessage(m.Data, length)), len(m.Data), h.Length+eventBytes)
				}
			}
			return nil, 0, nil
		}
		t, body, done, fault := r.parts.Add(h, b[frame.NativeHeaderSize:r.need])
		if fault != frame.NativeFine {
			return nil, 0, nativeIllegal(h.Type, fault)
		}
		r.head += r.need
		r.need = frame.NativeHeaderSize
		if !done {
			continue
		}
		ev, err := r.nativeEvent(t, body, h.Stream != 0)
		if ev != nil || err != nil {
			return ev, len(body) + eventBytes, err
		}
	}
}

// nativeEvent converts a complete body to an event. It returns nil if the body is not one. joined reports that the body
// arrived in pieces. Then it has memory of its own, which the event may keep.
func (r *reader) nativeEvent(t frame.NativeType, body []byte, joined bool) (ev Event, err error) {
	s := r.conn.native
	fault := frame.NativeFine
	switch t {
	case frame.NativeClose:
		var c frame.NativeCloseInfo
		if c, fault = frame.ParseNativeClose(body); fault == frame.NativeFine {
			return nil, &Error{Op: "receive", Code: ErrLost, Reason: c.Reason, Detail: c.Sentence}
		}
	case frame.NativeReject:
		var i frame.NativeRejectInfo
		switch i, fault = frame.ParseNativeReject(body); {
		case fault != frame.NativeFine:
		case i.Type >= frame.NativeUpdate && i.Type <= frame.NativeKeep:
			fault = r.conn.dataFrame(t, body)
		default:
			ev = r.nativeReject(&i)
		}
	case frame.NativeMessage:
		var m frame.NativeMsg
		if m, fault = frame.ParseNativeMessage(body); fault == frame.NativeFine {
			if joined && len(m.Data) > len(body)/2 { // else a small message would keep a large buffer
				return r.nativeMessage(&m, &Message{Data: m.Data}), nil
			}
			return r.nativeMessage(&m, r.newMessage(m.Data, len(m.Data))), nil
		}
	case frame.NativeView:
		var v frame.NativeViewInfo
		if v, fault = frame.ParseNativeView(body); fault == frame.NativeFine {
			view := newNativeView(&v)
			view.Primary = r.primary
			return view, nil
		}
	case frame.NativeTransition:
		var group []byte
		var id evs.ViewID
		if group, id, fault = frame.ParseNativeTransition(body); fault == frame.NativeFine {
			return &Transition{Group: r.names.get(group), ID: ViewID(id)}, nil
		}
	case frame.NativeSelfLeave:
		var group []byte
		var why evs.Detail
		if group, _, why, fault = frame.ParseNativeSelfLeave(body); fault == frame.NativeFine {
			return &SelfLeave{Group: r.names.get(group), Detail: Detail(why)}, nil
		}
	case frame.NativeDaemons:
		var list []frame.NativeDaemon
		if list, fault = frame.ParseNativeDaemons(body); fault == frame.NativeFine {
			p := peers(list)
			s.mu.Lock()
			s.daemons = p
			s.mu.Unlock()
			return &Peers{List: p}, nil
		}
	case frame.NativePrimary:
		var p evs.Primary
		var ring uint64
		if p, ring, fault = frame.ParseNativePrimary(body); fault == frame.NativeFine && Primary(p) != r.primary {
			r.primary = Primary(p)
			return &PrimaryChange{Primary: r.primary, Ring: ring}, nil
		}
	default:
		fault = r.conn.handle(t, body)
	}
	if fault != frame.NativeFine {
		return nil, nativeIllegal(t, fault)
	}
	return ev, nil
}

// handle handles a body that is not an event: a ping, the answer to a request, or a frame for package replicated.
func (c *Conn) handle(t frame.NativeType, body []byte) (fault frame.NativeFault) {
	s := c.native
	switch t {
	case frame.NativePing:
		var token [8]byte
		if token, fault = frame.ParseNativeToken(body); fault == frame.NativeFine {
			c.out.hurry(func(buf []byte, _ uint64) []byte { return frame.AppendNativePong(buf, token) })
		}
	case frame.NativePong:
		if _, fault = frame.ParseNativeToken(body); fault == frame.NativeFine && c.data != nil {
			fault = c.dataFrame(t, body)
		}
	case frame.NativeData, frame.NativeAnswer, frame.NativeReady, frame.NativeCopy, frame.NativeChange, frame.NativeKept,
		frame.NativeSecret, frame.NativeGrant:
		fault = c.dataFrame(t, body)
	case frame.NativeAck:
		var a frame.NativeAckInfo
		a, fault = frame.ParseNativeAck(body)
		s.answer(a.Request, answer{value: a})
	case frame.NativeReceipt:
		var n uint32
		n, fault = frame.ParseNativeReceipt(body)
		s.answer(n, answer{value: receipt{}})
	case frame.NativeGroups:
		var l frame.NativeGroupList
		l, fault = frame.ParseNativeGroups(body)
		s.answer(l.Request, answer{value: &l})
	case frame.NativeMembers:
		var l frame.NativeMemberList
		l, fault = frame.ParseNativeMembers(body)
		s.answer(l.Request, answer{value: &l})
	default: // of the handshake, which is over
		fault = frame.NativeFaultType
	}
	return fault
}

// nativeMessage sets all fields of ev except its data.
func (r *reader) nativeMessage(m *frame.NativeMsg, ev *Message) *Message {
	ev.Sender = r.names.get(m.Sender)
	ev.Groups = ev.one[:0:1]
	for g := range m.Groups.All() {
		ev.Groups = append(ev.Groups, r.names.get(g))
	}
	ev.Service = Service(m.Type)
	ev.Type = m.Hint.MessType()
	ev.EndianMismatch = m.Hint.Order() != hostOrder
	return ev
}

// nativeReject answers the waiting request, or returns an event if there is none.
func (r *reader) nativeReject(i *frame.NativeRejectInfo) Event {
	refused := &Error{Code: Code(i.Code), Detail: i.Sentence}
	if r.conn.native.answer(i.Request, answer{err: refused}) {
		return nil
	}
	ev := &Rejected{Request: RequestMulticast, Reason: i.Sentence}
	if len(i.Group) > 0 {
		ev.Groups = []string{string(i.Group)}
	}
	switch i.Type {
	case frame.NativeJoin:
		ev.Request = RequestJoin
	case frame.NativeLeave:
		ev.Request = RequestLeave
	}
	return ev
}

func newNativeView(v *frame.NativeViewInfo) *View {
	ev := &View{Group: v.Group, ID: ViewID(v.ID), Members: v.Members, Detail: Detail(v.Detail), Mine: int(v.Mine)}
	ev.setCause(v.Cause, v.Changed)
	if ev.Cause != CausedByNetwork {
		ev.VSSets = [][]string{{v.Changed}}
		return ev
	}
	ev.VSSets = make([][]string, v.Sets)
	for i, m := range v.Members {
		ev.VSSets[v.SetOf[i]] = append(ev.VSSets[v.SetOf[i]], m)
	}
	return ev
}
