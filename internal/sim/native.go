// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// In some schedules, some clients use the Evensong protocol. They are in the same groups as the others, and the same
// checkers apply. The additional guarantees of this protocol are checked here, under the rule OWN:
//
//   - every join and leave is answered, after its view or self-leave and with that view's id (W27);
//   - every message with a request number has one receipt;
//   - a session that requests it learns whether the configuration is primary (PC-7, which the checkers check);
//   - a member is evicted in the view that the evicting one saw, or not at all (VS-8), and is informed.
//
// Their actions have separate random numbers, so that schedules without them do not change.

// nativeShare is the share of schedules with clients of the Evensong protocol. In these schedules, nativeOfThem is the
// share of such clients.
const (
	nativeShare  = 0.4
	nativeOfThem = 0.4
)

// nativeState is the additional state of a client of the Evensong protocol.
type nativeState struct {
	asm      frame.NativeAssembly
	request  uint32
	pending  map[uint32]nativeAsked
	receipts map[uint32]bool // requests of messages without a receipt so far
}

type nativeAsked struct {
	kind  frame.NativeType
	group int
}

// nativeClients chooses the clients of the Evensong protocol, and their additional actions.
func (w *World) nativeClients(begin, end time.Duration) {
	r := w.native
	if r.Float64() >= nativeShare {
		return
	}
	for _, c := range w.clients {
		if r.Float64() < nativeOfThem {
			c.native = &nativeState{}
		}
	}
	for range 6 {
		w.at(begin+time.Duration(r.Int64N(int64(end-begin))), w.evict)
	}
	for range 2 {
		w.at(begin+time.Duration(r.Int64N(int64(end-begin))), w.large)
	}
}

// someNative returns a random connected client of the Evensong protocol, or nil.
func (w *World) someNative() *client {
	var list []*client
	for _, c := range w.clients {
		if c.native != nil && c.state == clientOpen {
			list = append(list, c)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return list[w.native.IntN(len(list))]
}

// evict lets a member evict another one that also uses the Evensong protocol. Members with the Spread protocol do not
// learn which member did it.
func (w *World) evict() {
	c := w.someNative()
	if c == nil || w.over {
		return
	}
	g := w.native.IntN(len(w.groups))
	if c.views[g] == nil {
		return
	}
	var victims []string
	for _, k := range w.clients {
		if k.native != nil && k.state == clientOpen && slices.Contains(c.views[g].Members, k.sess.Name) {
			victims = append(victims, k.sess.Name)
		}
	}
	if len(victims) == 0 {
		return
	}
	w.stats.Steps["evictions asked for"]++
	request := c.ask(frame.NativeEvict, g)
	c.push(frame.AppendNativeEvict(nil, request, c.views[g].ID, w.groups[g], victims[w.native.IntN(len(victims))]))
}

// large lets a client send a message that clients of the Spread protocol could not.
func (w *World) large() {
	c := w.someNative()
	if c == nil {
		return
	}
	service := evs.Service(1 + w.native.IntN(6))
	if c.multicast([]string{w.groups[w.native.IntN(len(w.groups))]}, service, 144_000+w.native.IntN(300_000), false) != 0 {
		w.stats.Steps["messages of over 144,000 bytes"]++
	}
}

// helloNative begins a session.
func (c *client) helloNative() {
	c.native = &nativeState{asm: frame.NativeAssembly{Limit: frame.MaxNativeBody}, pending: map[uint32]nativeAsked{}, receipts: map[uint32]bool{}}
	h := frame.NativeHello{
		Membership: !c.noViews, User: c.user, Program: "sim", Capabilities: []string{frame.NativeCapEvict, frame.NativeCapReceipt},
	}
	if c.w.voting {
		h.Capabilities = append(h.Capabilities, frame.NativeCapPrimary)
	}
	if c.data != nil {
		h.Capabilities = append(h.Capabilities, frame.NativeCapData)
	}
	c.push(frame.AppendNativeChoice(h.Append(nil), frame.AuthNull))
}

// ask records a request and returns its number.
func (c *client) ask(kind frame.NativeType, group int) uint32 {
	c.native.request++
	c.native.pending[c.native.request] = nativeAsked{kind, group}
	return c.native.request
}

// readNative parses the received bytes and returns the number of bytes used.
func (c *client) readNative(b []byte) (at int) {
	cn := c.conn
	for c.conn == cn && len(b)-at >= frame.NativeHeaderSize {
		h, fault := frame.ParseNativeHeader(b[at:])
		if fault == frame.NativeFine && !h.Type.FromDaemon() {
			fault = frame.NativeFaultType
		}
		end := at + frame.NativeHeaderSize + h.Length
		if fault == frame.NativeFine && len(b) < end {
			return at
		}
		var t frame.NativeType
		var body []byte
		done := false
		if fault == frame.NativeFine {
			t, body, done, fault = c.native.asm.Add(h, b[at+frame.NativeHeaderSize:end])
		}
		if fault == frame.NativeFine && done {
			fault = c.frameNative(t, body)
		}
		if fault != frame.NativeFine {
			c.w.fail("PROTOCOL", "%s: malformed %v: %v", c.sess.Name, h.Type, fault)
			return len(b)
		}
		at = end
	}
	return at
}

// frameNative handles a received frame.
func (c *client) frameNative(t frame.NativeType, body []byte) frame.NativeFault {
	switch t {
	case frame.NativeMethods:
		_, fault := frame.ParseNativeMethods(body)
		return fault
	case frame.NativeWelcome:
		w, fault := frame.ParseNativeWelcome(body)
		if fault == frame.NativeFine {
			c.accepted(w.Private)
		}
		return fault
	case frame.NativeClose:
		x, fault := frame.ParseNativeClose(body)
		if fault == frame.NativeFine && c.state != clientOpen {
			c.refused(x.Code)
		}
		return fault
	case frame.NativeMessage:
		m, fault := frame.ParseNativeMessage(body)
		service, ok := m.Type.Service()
		if fault == frame.NativeFine && !ok {
			fault = frame.NativeFaultService
		}
		if fault == frame.NativeFine {
			c.got(string(m.Sender), m.Groups.Strings(), service, m.Hint.MessType(), m.Data)
		}
		return fault
	case frame.NativeView:
		v, fault := frame.ParseNativeView(body)
		if fault != frame.NativeFine {
			return fault
		}
		info := &evs.TraceViewInfo{ID: v.ID, Cause: v.Cause, Members: v.Members, Sets: [][]string{{v.Changed}}, Mine: int(v.Mine)}
		if v.Sets > 0 {
			info.Sets = nil
			for i := range v.Sets {
				info.Sets = append(info.Sets, v.SetMembers(i))
			}
		}
		c.gotView(v.Group, info)
		return fault
	case frame.NativeTransition:
		group, id, fault := frame.ParseNativeTransition(body)
		c.record(evs.Trace{Kind: evs.TraceSignal, Group: string(group), View: &evs.TraceViewInfo{ID: id}})
		return fault
	case frame.NativeSelfLeave:
		group, _, why, fault := frame.ParseNativeSelfLeave(body)
		if fault == frame.NativeFine {
			c.gotSelfLeaveNative(string(group), why)
		}
		return fault
	case frame.NativeAck:
		a, fault := frame.ParseNativeAck(body)
		if fault == frame.NativeFine {
			c.gotAck(a)
		}
		return fault
	case frame.NativeReceipt:
		request, fault := frame.ParseNativeReceipt(body)
		if fault == frame.NativeFine && !c.native.receipts[request] {
			c.w.fail("OWN", "%s got a receipt %d that it does not wait for", c.sess.Name, request)
		}
		delete(c.native.receipts, request)
		return fault
	case frame.NativePrimary:
		p, _, fault := frame.ParseNativePrimary(body)
		c.record(evs.Trace{Kind: evs.TracePrimary, Primary: p})
		return fault
	case frame.NativeDaemons:
		_, fault := frame.ParseNativeDaemons(body)
		return fault
	default:
		if c.data != nil {
			return c.data(t, body)
		}
	}
	return frame.NativeFaultType
}

// gotSelfLeaveNative handles the end of a membership. An evicted member has not requested it. The history records a
// leave, so that the checkers know that it does not want to be a member.
func (c *client) gotSelfLeaveNative(name string, why evs.Detail) {
	g := c.w.group(name)
	if g < 0 {
		return
	}
	switch {
	case why == evs.DetailEvicted && c.left[g] > 0:
		// Its own leave is on its way and will find no member; that answer counts.
		c.views[g] = nil
	case why == evs.DetailEvicted:
		c.w.stats.Steps["members evicted"]++
		c.member[g], c.wanted[g], c.views[g] = false, false, nil
		c.record(evs.Trace{Kind: evs.TraceLeave, Group: name})
	case !c.member[g]:
		c.views[g] = nil
	}
	if !c.noViews { // without views it never learned that it was a member, so the history has no place for the end
		c.record(evs.Trace{Kind: evs.TraceSelfLeave, Group: name})
	}
}

// gotAck checks the answer to a join, leave or evict.
func (c *client) gotAck(a frame.NativeAckInfo) {
	p, ok := c.native.pending[a.Request]
	if !ok {
		c.w.fail("OWN", "%s got an answer %d that it does not wait for", c.sess.Name, a.Request)
		return
	}
	delete(c.native.pending, a.Request)
	name := c.w.groups[p.group]
	switch p.kind {
	case frame.NativeJoin:
		if a.Status != frame.NativeDone || a.View == (evs.ViewID{}) {
			c.w.fail("OWN", "%s joined %s and is told %v, view %v", c.sess.Name, name, a.Status, a.View)
		}
		if v := c.views[p.group]; !c.noViews && (v == nil || v.ID != a.View) {
			c.w.fail("OWN", "%s joined %s in view %v and was told of it before it had that", c.sess.Name, name, a.View)
		}
	case frame.NativeLeave:
		c.left[p.group]--
		if a.Status != frame.NativeDone && a.Status != frame.NativeUnchanged {
			c.w.fail("OWN", "%s left %s and is told %v", c.sess.Name, name, a.Status)
		}
	case frame.NativeEvict:
		c.w.stats.Steps["evictions "+a.Status.String()]++
	default:
		c.w.fail("OWN", "%s is answered to a %v", c.sess.Name, p.kind)
	}
}

// owed lists the missing answers of a client.
func (c *client) owed() string {
	switch {
	case c.native == nil:
		return ""
	case len(c.native.pending) > 0:
		return "answers to joins, leaves or evictions"
	case len(c.native.receipts) > 0:
		return "receipts"
	}
	return ""
}
