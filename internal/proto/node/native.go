// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/session"
)

// Sessions of the Evensong protocol (docs/wire/evensong-protocol.md) differ from others in a few points: the welcome,
// requests with answers, queries, the encoding of deliveries, and a final message before the end.

// nativeStream numbers the fragments of a daemon's messages. A daemon sends one body at a time.
const nativeStream = 1

// welcome accepts a client (evensong-protocol 2.4).
func (m *Machine) welcome(now time.Duration, c *conn, info *session.Info, fx *Effects) {
	m.natives++
	w := frame.NativeWelcomeInfo{
		Version: frame.NativeVersion, PingMillis: uint32(info.Ping / time.Millisecond), MessageLimit: uint32(info.MessageLimit),
		GroupsLimit: frame.MaxNativeGroups, Session: c.id, Private: info.Private,
		Short:  evs.ShortPrivate(info.Private, c.user, c.id, m.cfg.Me.Name),
		Daemon: m.cfg.Me.Name, Program: m.cfg.Program, Cluster: m.cfg.Cluster, Capabilities: info.Capabilities, Daemons: m.others(c.listKind()),
	}
	if slices.Contains(info.Capabilities, frame.NativeCapData) {
		w.Capabilities = append(slices.Clip(w.Capabilities), frame.NativeCapLarge)
	}
	b := frame.AppendNativeWelcome(nil, &w)
	if wantsPrimary(c) {
		b = frame.AppendNativePrimary(b, m.groups.Primary(), ringFor(info, m.groups.PrimaryRing()))
	}
	m.say(now, c, b, fx)
	if slices.Contains(info.Capabilities, frame.NativeCapData) {
		c.data = true
		m.queueInput(c, dataserver.Input{Kind: dataserver.InputConnOpened, WantsIDs: info.ChecksData})
		if m.data.fault != dataserver.NoFault {
			m.sendFailed(now, c, fx)
		}
	}
}

// wantsPrimary reports whether a session gets messages about primary configurations.
func wantsPrimary(c *conn) bool {
	return c.session.Native() && slices.Contains(c.session.Info().Capabilities, frame.NativeCapPrimary)
}

// ringFor returns the ring for a PRIMARY frame to a session.
func ringFor(info *session.Info, ring uint32) uint64 {
	if !info.WantsRing {
		return 0
	}
	return uint64(ring)
}

// tellPrimary tells all interested sessions whether the following messages belong to a primary configuration. Sessions
// without groups get it, too, and so do groups whose members all stay: they see nothing else of a change of
// configuration.
func (m *Machine) tellPrimary(now time.Duration, p evs.Primary, number uint32, fx *Effects) {
	encoded := map[uint64]session.Extent{}
	for _, c := range m.nativeSessions() {
		if !wantsPrimary(c) {
			continue
		}
		ring := ringFor(c.session.Info(), number)
		e, isEncoded := encoded[ring]
		if !isEncoded {
			m.stats.Encoded++
			e = m.arena.End(frame.AppendNativePrimary(m.arena.Begin(frame.NativePrimarySize), p, ring))
			encoded[ring] = e
		}
		if m.push(now, c, e, fx) {
			m.stats.Deliveries++
		}
	}
}

// say queues bytes that no limit sees: answers of the handshake, and last words.
func (m *Machine) say(now time.Duration, c *conn, b []byte, fx *Effects) {
	if c.queue.Bytes() == 0 {
		c.moved = now
	}
	c.queue.PushHandshake(m.arena.End(append(m.arena.Begin(len(b)), b...)))
	m.list(c, fx)
}

// tell queues an answer to an open session, within its limits.
func (m *Machine) tell(now time.Duration, c *conn, e session.Extent, fx *Effects) {
	if c.queue.Bytes() == 0 {
		c.moved = now
	}
	if v := c.queue.PushFrames(e); v != session.Queued {
		c.session.Close(now, v.Reason(), &m.sfx)
		return
	}
	m.queued(now, c, e.Len(), fx)
	m.list(c, fx)
}

// sayNative queues the session's own frames. A final message follows the frame that is being written.
func (m *Machine) sayNative(now time.Duration, c *conn, fx *Effects) {
	s := &m.sfx
	if c.open && s.Close == session.Running && len(s.Out) > 0 {
		b := s.Out
		m.tell(now, c, m.arena.End(append(m.arena.Begin(len(b)), b...)), fx)
		if len(b) > frame.NativeFragment { // the queue does not know where these frames end
			c.addBarrier()
		}
		if s.Close == session.Running {
			s.Out = s.Out[:0]
			return
		}
		s.Out = append(s.Out[:0], s.Out[len(b):]...) // all but the last word is lost
	}
	if len(s.Out) == 0 {
		return
	}
	if s.Close != session.Running {
		if !wanted(c, s.Close) {
			c.queue.DropTail()
		}
		c.lastWord = true
	}
	m.say(now, c, s.Out, fx)
	s.Out = s.Out[:0]
}

// nativeRequest carries out what only clients of the Evensong protocol can ask for.
func (m *Machine) nativeRequest(now time.Duration, c *conn, op *session.Op, fx *Effects) {
	switch op.Kind {
	case session.OpEvict:
		p, buf := m.order.Begin(c.id, evs.Agreed)
		m.order.End(p, groups.AppendEvict(buf, &groups.Change{
			Session: c.id, User: c.user, Group: string(op.Group), Member: string(op.Member), View: op.View, Request: op.Request,
		}))
		m.wake = true
	case session.OpListGroups:
		m.listGroups(now, c, op, fx)
	case session.OpListMembers:
		m.listMembers(now, c, op, fx)
	case session.OpPing:
		if c.queue.Bytes() == 0 {
			var token [8]byte
			binary.LittleEndian.PutUint64(token[:], uint64(now))
			b := frame.AppendNativePing(m.arena.Begin(frame.NativeHeaderSize+8), token)
			m.tell(now, c, m.arena.End(b), fx)
		}
	default:
		panic("node: no request of the Evensong protocol: " + op.Kind.String())
	}
}

// queryFlags returns the flags of every answer.
func (m *Machine) queryFlags() (f frame.NativeQueryFlags) {
	if s := m.groups.State(); s != groups.Stable || m.holdsGroups {
		f = frame.NativeQuerySettling
	}
	return f
}

// listGroups answers with a page of groups.
func (m *Machine) listGroups(now time.Duration, c *conn, op *session.Op, fx *Effects) {
	l := frame.NativeGroupList{Request: op.Request, Flags: m.queryFlags()}
	bytes := 0
	for name := range m.groups.GroupsAfter(string(op.Group)) {
		if ok, _ := m.maySee(c, name); !ok {
			continue
		}
		members, _ := m.groups.Size(name)
		e := frame.NativeGroupEntry{Name: name, Members: uint32(members)}
		if bytes += e.Size(); bytes > frame.NativePage || op.Most > 0 && len(l.Groups) == op.Most {
			l.Flags |= frame.NativeQueryMore
			break
		}
		e.View, _ = m.groups.ViewID(name)
		l.Groups = append(l.Groups, e)
	}
	m.tell(now, c, m.arena.End(frame.AppendNativeGroups(m.arena.Begin(l.Size()), &l)), fx)
}

// maxPage is more members than a page can have.
const maxPage = frame.NativePage / len("\x05#a#b")

// maySee reports whether a client may see the members of a group. Members may; for others the access rules decide.
func (m *Machine) maySee(c *conn, group string) (ok bool, by *access.Rule) {
	if ok, by = c.session.May(access.See, []byte(group)); !ok && m.groups.IsMember(c.id, group) {
		return true, nil
	}
	return ok, by
}

// listMembers answers with a page of members.
func (m *Machine) listMembers(now time.Duration, c *conn, op *session.Op, fx *Effects) {
	if ok, by := m.maySee(c, string(op.Group)); !ok {
		m.refuse(now, c, &session.Op{At: access.See, Rule: by, Group: op.Group, Request: op.Request, Frame: frame.NativeListMembers}, fx)
		return
	}
	l := frame.NativeMemberList{Request: op.Request, Flags: m.queryFlags(), First: op.First}
	n := maxPage
	if op.Most > 0 {
		n = min(n, op.Most)
	}
	page, total := m.groups.MembersFrom(string(op.Group), op.First, n)
	if total == 0 {
		l.Flags |= frame.NativeQueryNone
	}
	l.Total = uint32(total)
	l.View, _ = m.groups.ViewID(string(op.Group))
	bytes := 0
	for _, x := range page {
		if bytes += 1 + len(x.Private); bytes > frame.NativePage {
			break
		}
		l.Members = append(l.Members, x.Private)
	}
	if int64(l.First)+int64(len(l.Members)) < int64(l.Total) {
		l.Flags |= frame.NativeQueryMore
	}
	m.tell(now, c, m.arena.End(frame.AppendNativeMembers(m.arena.Begin(l.Size()), &l)), fx)
}

// encodeNative writes a delivery in the Evensong protocol.
func (m *Machine) encodeNative(d *groups.Delivery) []byte {
	switch d.Kind {
	case groups.KindData:
		buf := m.arena.Begin(frame.NativeSize(frame.NativeMessageBody(d.Sender, d.Data.Groups, len(d.Data.Body))))
		return frame.AppendNativeMessage(buf, nativeStream, frame.Type(d.Data.Type), d.Data.Hint, d.Sender, d.Data.Groups, d.Data.Body)
	case groups.KindView:
		v := nativeView(d)
		return frame.AppendNativeView(m.arena.Begin(v.Size()), nativeStream, v)
	case groups.KindSignal:
		return frame.AppendNativeTransition(m.arena.Begin(frame.NativeTransitionSize(d.Group)), d.Group, d.ID)
	case groups.KindSelfLeave:
		return frame.AppendNativeSelfLeave(m.arena.Begin(frame.NativeSelfLeaveSize(d.Group)), d.Group, d.ID, d.Detail)
	case groups.KindAck:
		return frame.AppendNativeAck(m.arena.Begin(frame.NativeAckSize), frame.NativeAckInfo{Request: d.Request, Status: frame.NativeStatus(d.Outcome), View: d.ID})
	case groups.KindReceipt:
		return frame.AppendNativeReceipt(m.arena.Begin(frame.NativeReceiptSize), d.Request)
	}
	panic("node: impossible delivery " + d.Kind.String())
}

func nativeView(d *groups.Delivery) *frame.NativeViewInfo {
	v := d.View
	f := &frame.NativeViewInfo{Group: v.Group, ID: v.ID, Cause: v.Cause, Detail: v.Detail, Members: make([]string, len(v.Members))}
	for i, x := range v.Members {
		f.Members[i] = x.Private
	}
	if v.Cause != evs.CausedByNetwork {
		f.Changed = v.Changed.Private
		return f
	}
	set := make(map[*groups.Member]uint32, len(v.Members))
	for i, s := range v.Sets {
		for _, x := range s {
			set[x] = uint32(i)
		}
	}
	f.Sets, f.Mine, f.SetOf = uint32(len(v.Sets)), uint32(d.Mine), make([]uint32, len(v.Members))
	for i, x := range v.Members {
		f.SetOf[i] = set[x]
	}
	return f
}

// originalNames converts the destinations of a message for clients of the Spread protocol. A name that is too long is
// replaced by one that no client or group can have (docs/decisions/0006-long-names.md).
func originalNames(names [][]byte) [][]byte {
	if !slices.ContainsFunc(names, func(name []byte) bool { return len(name) > frame.MaxGroupName }) {
		return names
	}
	out := slices.Clone(names)
	for i, name := range names {
		if len(name) > frame.MaxGroupName {
			h := fnv.New64a()
			h.Write(name)
			out[i] = fmt.Appendf(nil, "#long-%016x#", h.Sum64())
		}
	}
	return out
}

// farewell tells the clients whose protocol has a message for it that the daemon stops.
func (m *Machine) farewell(now time.Duration, fx *Effects) {
	why := session.ReasonShutdown
	b := frame.AppendNativeClose(nil, &frame.NativeCloseInfo{Code: frame.ErrConnectionClosed,
		Reason: why.String(), Sentence: why.Sentence(m.cfg.Reader)})
	for _, c := range m.nativeSessions() {
		m.say(now, c, b, fx)
	}
}
