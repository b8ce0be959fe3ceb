// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"container/heap"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/session"
)

// lastBytes is how long the last bytes of a closed connection are kept for the shell to write.
const lastBytes = 2 * time.Second

// HandleAccept takes a new client connection and returns its number. No number is used twice. local means that the
// client came through a Unix socket.
func (m *Machine) HandleAccept(now time.Duration, local bool, remote netip.AddrPort, fx *Effects) uint64 {
	m.begin()
	if m.lastID++; m.lastID == evs.DataSession || m.lastID == evs.AdminSession {
		m.lastID++
	}
	peer := remote.Addr()
	if local {
		peer = netip.Addr{}
	}
	if m.takesGuests() != m.offersGuests {
		m.sessions = m.sessionConfig()
	}
	c := &conn{
		id:      m.lastID,
		session: session.New(m.sessions, peer, now),
		queue:   session.NewQueue(&m.pool, session.Limits{Bytes: m.cfg.SessionBytes, HardBytes: m.cfg.SessionHardBytes, Messages: m.cfg.SessionQueue}),
		peer:    remote,
		since:   now,
		moved:   now,
	}
	if !local && c.far() {
		m.updateHosts(now)
		c.session.SetOnDaemonHost(m.hosts.has(peer))
	}
	m.conns[c.id] = c
	m.trimGreeting()
	m.greeting = append(m.greeting, c)
	m.greets++
	m.stats.Accepted++
	// Sessions whose disconnect is not ordered yet have a limit of their own, so that all clients can reconnect at
	// once. Without a limit, a client that connects and disconnects in a loop would fill the memory while there is no
	// ring (GRP-17).
	if len(m.conns) > m.cfg.MaxSessions || len(m.departed) >= m.cfg.MaxSessions {
		m.dismiss(now, c, session.ReasonQuota, fx)
	}
	m.arm(c, c.session.Deadline())
	m.finish(now, fx)
	return c.id
}

// greetingTime is how long a client has for its handshake before a new client may take its place. It has no such time
// while handshakes take more than a quarter of all places: these connections are probably opened to keep clients out.
const greetingTime = time.Second

// MakeRoom ends the connection with the oldest unfinished handshake, if that has taken too long, and returns its
// number. Zero means that there is none. The caller has no room for a new connection, and closes the old one at once.
// Otherwise silent connections would keep clients out.
func (m *Machine) MakeRoom(now time.Duration, fx *Effects) uint64 {
	m.trimGreeting()
	if len(m.greeting) == 0 || now-m.greeting[0].since < greetingTime && m.greets <= max(m.cfg.MaxSessions/4, 1) {
		return 0
	}
	m.begin()
	c := m.greeting[0]
	m.dismiss(now, c, session.ReasonSilent, fx)
	m.finish(now, fx)
	return c.id
}

// trimGreeting drops connections from the head of greeting that are open or closing, and from all of it when most of
// them are.
func (m *Machine) trimGreeting() {
	done := func(c *conn) bool { return c.open || c.closing }
	if len(m.greeting) > 2*m.greets+64 {
		m.greeting = slices.DeleteFunc(m.greeting, done)
	}
	n := 0
	for n < len(m.greeting) && done(m.greeting[n]) {
		m.greeting[n] = nil
		n++
	}
	m.greeting = m.greeting[n:]
}

// HandleInput takes bytes of a client and returns how many it took. If it did not take all, stop reading the
// connection. When Effects.Resumes lists the connection, offer the rest again, followed by new input.
func (m *Machine) HandleInput(now time.Duration, id uint64, b []byte, fx *Effects) int {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return len(b)
	}
	taken := 0
	for {
		c.session.HoldPieces(!m.takesPieces(c))
		n := m.readInput(now, c, b[taken:])
		taken += n
		m.pace(now, c, n)
		ops := len(m.sfx.Ops)
		m.perform(now, c, fx)
		if m.refused {
			m.refused = false
			m.relieve(now, fx)
		}
		m.countUnfinished(now, c)
		// A name was decided, or a message made room necessary: continue while there is progress.
		if c.closing || taken == len(b) || n == 0 && ops == 0 {
			break
		}
	}
	if c.closing {
		taken = len(b)
	}
	c.unfinished.waits = taken < len(b)
	if taken < len(b) && !c.stalled {
		c.stalled = true
		m.stalled = append(m.stalled, c)
		m.stats.InputStalls++
	}
	m.arm(c, c.session.Deadline())
	m.finish(now, fx)
	return taken
}

// room returns how many bytes of frames the node accepts from c.
func (m *Machine) room(c *conn) int {
	if m.blocking() {
		return 0
	}
	ofAll := m.freeInput()
	return min(m.readAhead(c, ofAll)-m.order.Queued(c.id)-c.unhandled, ofAll)
}

// freeInput returns the unused part of the input memory of all clients. It can be negative.
func (m *Machine) freeInput() int {
	queued := m.order.QueuedAll() - m.order.Queued(largeLane)
	return m.senderMemory(m.cfg.InputMemory) - queued - m.unhandled
}

// inputBytes returns how many bytes of one client may wait for the token. They grow with the window, so that one
// client can fill a visit. They grow to no more than half the share of all clients.
func (m *Machine) inputBytes() int {
	scaled := m.cfg.InputBytes * m.order.WindowScale()
	return max(m.cfg.InputBytes, min(scaled, m.senderMemory(m.cfg.InputMemory)/2))
}

// resume lists the connections whose input has room again. Half the budget must be free: otherwise the owner would
// start and stop reading with every message.
func (m *Machine) resume(now time.Duration, fx *Effects) {
	m.maybeChooseFinisher()
	first := len(fx.Resumes)
	kept := m.stalled[:0]
	for _, c := range m.stalled {
		logsIn := c.session.State() == session.StateLogin
		lacksMemory := c.session.AwaitsPiece() && !m.takesPieces(c)
		lacksRoom := m.room(c) < m.cfg.InputBytes/2 && !m.regainsReserve(c)
		waits := logsIn || lacksMemory || lacksRoom || c.paced(now)
		if waits && !c.closing {
			kept = append(kept, c)
			continue
		}
		c.stalled = false
		if !c.closing {
			fx.Resumes = append(fx.Resumes, c.id)
		}
	}
	clear(m.stalled[len(kept):])
	m.stalled = kept
	m.takeTurns(fx.Resumes[first:])
}

// takeTurns sorts resumed connections by their last turn if the free input memory cannot serve them all. Otherwise the
// same connections would get it each time (GRP-17).
func (m *Machine) takeTurns(ids []uint64) {
	if len(ids) > 1 && m.freeInput()/len(ids) < m.inputBytes() {
		slices.SortStableFunc(ids, func(a, b uint64) int { return cmp.Compare(m.conns[a].turnAt, m.conns[b].turnAt) })
	}
}

// HandleEnd handles the end of a client's input. The client may still read: it gets its queued messages, then
// Effects.Closes lists it.
func (m *Machine) HandleEnd(now time.Duration, id uint64, fx *Effects) {
	m.begin()
	c := m.conns[id]
	if c == nil || c.closing {
		return
	}
	c.session.HandleClosed(now, &m.sfx)
	m.perform(now, c, fx)
	m.finish(now, fx)
}

// HandleClosed handles a connection that is gone. The node drops its queued output.
func (m *Machine) HandleClosed(now time.Duration, id uint64, fx *Effects) {
	m.begin()
	c := m.conns[id]
	if c == nil {
		return
	}
	if !c.closing {
		c.session.HandleClosed(now, &m.sfx)
		m.perform(now, c, fx)
	}
	if m.conns[id] != nil {
		m.forget(c)
	}
	m.finish(now, fx)
}

// Output appends the next bytes to write to a connection to dst, at most max slices. They stay valid until
// HandleWritten or the next Output of that connection.
func (m *Machine) Output(id uint64, dst [][]byte, max int) [][]byte {
	c := m.conns[id]
	if c == nil {
		return dst
	}
	if c.queue.InFlight() {
		c.queue.Written(0)
	}
	if c.renews {
		return c.queue.VecUpTo(dst, max, renewerWriteBytes)
	}
	return c.queue.Vec(dst, max)
}

// HandleWritten notes that n bytes from Output were written.
func (m *Machine) HandleWritten(now time.Duration, id uint64, n int, fx *Effects) {
	c := m.conns[id]
	if c == nil || !c.queue.InFlight() {
		return
	}
	c.queue.Written(n)
	if n > 0 {
		m.progress(now, c, fx)
	}
	if c.closing && c.queue.Bytes() == 0 {
		m.forget(c)
	}
}

// dismiss closes a session. It must not be called from within perform.
func (m *Machine) dismiss(now time.Duration, c *conn, why session.Reason, fx *Effects) {
	c.session.Close(now, why, &m.sfx)
	m.perform(now, c, fx)
}

// perform carries out a session's effects.
func (m *Machine) perform(now time.Duration, c *conn, fx *Effects) {
	s := &m.sfx
	for i := 0; i < len(s.Ops); i++ {
		op := &s.Ops[i]
		switch op.Kind {
		case session.OpName:
			m.decideName(now, c, op.Name)
		case session.OpLogin:
			m.askLogin(now, c, *op.Login, fx)
		case session.OpEstablished:
			c.open = true
			m.greets--
			m.groups.Open(c.id, c.user, op.Info.Membership)
			version := op.Info.Version.String()
			if c.session.Native() {
				m.welcome(now, c, op.Info, fx)
				version = op.Info.Program
			}
			m.countSession(c)
			attrs := []evs.Attr{{Key: "session", Value: op.Info.Private}, {Key: "version", Value: version}, {Key: "name", Value: c.session.Proved()}}
			if cert, secure := c.session.TLS(); secure {
				attrs = append(attrs, evs.Attr{Key: "certificate", Value: cert.Text})
			}
			fx.Notes = append(fx.Notes, evs.Note{Level: evs.Debug, Text: "client connected", Attrs: attrs})
		case session.OpJoin:
			m.countGrouping(c)
			c.joins = true
			m.holdGroups(c)
			p, buf := m.order.Begin(c.id, evs.Agreed)
			m.order.End(p, groups.AppendJoinRequest(buf, change(c, op)))
			m.wake = true
		case session.OpLeave:
			p, buf := m.order.Begin(c.id, evs.Agreed)
			m.order.End(p, groups.AppendLeaveRequest(buf, change(c, op)))
			m.wake = true
		case session.OpMulticast:
			if is, here := m.isJSONRequest(op); is {
				m.handJSONRequest(now, c, op, here, fx)
			} else if m.maySendShort(now, c, op, fx) {
				m.multicast(c, op)
			}
		case session.OpRefused:
			m.refuse(now, c, op, fx)
		case session.OpKill:
		case session.OpEvict, session.OpListGroups, session.OpListMembers, session.OpPing:
			m.nativeRequest(now, c, op, fx)
		case session.OpData:
			m.dataRequest(now, c, op, fx)
		}
	}
	m.answer(now, c, fx)
	for i := range s.Notes {
		n := &s.Notes[i]
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Warn, Text: n.Kind.String(), Attrs: []evs.Attr{{Key: "session", Value: c.session.Info().Private}, {Key: "group", Value: string(n.Group)}}})
	}
	why := s.Close
	s.Reset()
	if why != session.Running {
		m.close(now, c, why, fx)
	}
}

// answer queues the session's own frames for its client.
func (m *Machine) answer(now time.Duration, c *conn, fx *Effects) {
	if s := &m.sfx; c.session.Native() {
		m.sayNative(now, c, fx)
	} else if len(s.Out) > 0 {
		c.queue.PushHandshake(m.arena.End(append(m.arena.Begin(len(s.Out)), s.Out...)))
		s.Out = s.Out[:0]
		m.list(c, fx)
	}
}

// change is a join or leave as the group layer wants it.
func change(c *conn, op *session.Op) *groups.Change {
	return &groups.Change{Session: c.id, User: c.user, Group: string(op.Group), Request: op.Request}
}

// multicast hands a client's message to the order.
func (m *Machine) multicast(c *conn, op *session.Op) {
	m.countGrouping(c)
	m.holdGroups(c)
	m.scope = m.scope[:0]
	for _, g := range op.Groups.All() {
		m.scope = append(m.scope, g)
	}
	for g := range op.Names.All() {
		m.scope = append(m.scope, g)
	}
	d := groups.Data{Session: c.id, Sender: c.user, Type: uint32(op.Type), Hint: op.Hint, Groups: m.scope, Body: op.Data, Request: op.Request}
	p, buf := m.order.Begin(c.id, op.Service)
	m.order.End(p, groups.AppendData(buf, &d))
	m.wake = true
}

// decideName answers a client's wish for a private name (client-protocol 2.1, rules 6 and 9).
func (m *Machine) decideName(now time.Duration, c *conn, name string) {
	if m.unserved != session.Running {
		c.session.Close(now, m.unserved, &m.sfx)
		return
	}
	if name == "" {
		for name == "" || m.names[name] != 0 {
			name = fmt.Sprintf("r%d-%d", m.rnd.IntN(9999), c.id%1000)
		}
	} else if m.names[name] != 0 {
		c.session.NameDecided(now, name, frame.ErrRejectNotUnique, &m.sfx)
		return
	}
	c.user = name
	m.names[name] = c.id
	c.session.NameDecided(now, name, 0, &m.sfx)
}

// close ends a session. Deliveries stop at once. The disconnect of an accepted session takes its place in the order
// after all messages of the client (GRP-10).
func (m *Machine) close(now time.Duration, c *conn, why session.Reason, fx *Effects) {
	if c.closing {
		return
	}
	c.closing = true
	m.countUnfinished(now, c) // the session has released its memory
	m.notOver(now, c)
	m.stats.Closed[why]++
	name := c.session.Info().Private
	if c.open {
		m.groups.Close(c.id)
		m.uncountSession(c)
		p, buf := m.order.Begin(c.id, evs.Agreed)
		m.order.End(p, groups.AppendDisconnect(buf, c.id, c.user, why.Cause()))
		m.order.CloseLane(c.id)
		m.departed[c.id] = c.user
		m.wake = true
		if !c.lastWord && !wanted(c, why) {
			c.queue.Discard()
		}
		if c.session.Native() {
			m.natives--
		}
		if c.data {
			m.queueInput(c, dataserver.Input{Kind: dataserver.InputConnClosed})
			m.marker.RemoveReader(c.id)
		}
	} else {
		m.greets--
		if c.user != "" {
			delete(m.names, c.user)
		}
	}
	sentence := why.Sentence(m.cfg.Reader)
	if more := c.session.Detail(); more != "" {
		sentence += ": " + more
	}
	level, topic := evs.Debug, evs.Topic(0)
	switch why {
	case session.ReasonKill, session.ReasonGone, session.ReasonGoneEarly, session.ReasonShutdown:
	default:
		level, topic = evs.Warn, evs.TopicClosed
	}
	switch why.Cause() {
	case evs.DetailSlow:
		topic = evs.TopicClosedSlow
	case evs.DetailEvicted:
		topic = evs.TopicEvicted
	}
	attrs := []evs.Attr{{Key: "session", Value: name}, {Key: "reason", Value: sentence}}
	if why == session.ReasonNotUnique { // it has no name, so tell the one that it wanted
		attrs[0].Value = frame.PrivateName(c.session.Info().User, m.cfg.Me.Name)
	}
	if !c.open {
		attrs = append(attrs, peerAttr(c))
	}
	fx.Notes = append(fx.Notes, evs.Note{Topic: topic, Level: level, Text: "client connection closed", Attrs: attrs})
	fx.Closes = append(fx.Closes, Close{Session: c.id, Reason: why, Name: name})
	if c.queue.Bytes() == 0 {
		m.forget(c)
		return
	}
	c.timer = 0
	m.arm(c, now+lastBytes+m.cfg.Slack)
}

// wanted reports whether the client still gets its queue when the session ends. A queue over its budget is dropped.
// Otherwise the node would keep it until the client has read it, its time is over, or memory is short (relieve).
func wanted(c *conn, why session.Reason) bool { return why.Wanted() && !c.queue.Over() }

// forget drops a connection that is over. The last slices from Output may not have been reported as written: without
// Discard, their memory would count as in use forever.
func (m *Machine) forget(c *conn) {
	c.queue.Discard()
	if c.queue.InFlight() {
		c.queue.Written(0)
	}
	delete(m.conns, c.id)
}

// list notes that c has bytes to write.
func (m *Machine) list(c *conn, fx *Effects) {
	if !c.listed {
		c.listed = true
		fx.Outputs = append(fx.Outputs, c.id)
	}
}

// advanceSessions handles the timers of sessions.
func (m *Machine) advanceSessions(now time.Duration, fx *Effects) {
	for len(m.timers) > 0 && m.timers[0].at <= now {
		t := heap.Pop(&m.timers).(timer)
		c := m.conns[t.id]
		if c == nil || c.timer != t.at {
			continue
		}
		c.timer = 0
		if c.closing {
			m.forget(c)
			continue
		}
		if d := c.session.Deadline(); d != 0 && now >= d {
			c.session.Advance(now, &m.sfx)
			m.perform(now, c, fx)
		}
		if !c.closing {
			m.arm(c, c.session.Deadline())
		}
		if c.over {
			m.advanceOver(now, t.at, c, fx)
		}
	}
}

// deliver encodes a delivery at most once in each client protocol and puts it into the queues of its recipients.
func (m *Machine) deliver(now time.Duration, d *groups.Delivery, fx *Effects) {
	if d.Kind == groups.KindPrimary {
		m.tellPrimary(now, d.Primary, d.Request, fx)
		m.endSlow(now, fx)
		return
	}
	m.deliverIn(now, d, false, fx)
	if m.natives > 0 {
		m.deliverIn(now, d, true, fx)
	}
	m.endSlow(now, fx)
}

// deliverIn delivers to the recipients that speak one of the client protocols.
func (m *Machine) deliverIn(now time.Duration, d *groups.Delivery, native bool, fx *Effects) {
	var extent session.Extent
	encoded := false
	for _, id := range d.Sessions {
		c := m.conns[id]
		if id == evs.AdminSession && !native {
			m.handleAdmin(d, fx)
		}
		if c == nil || c.closing || c.session.Native() != native {
			continue
		}
		if d.Kind == groups.KindData && m.leaveOut(c, d.Service, fx) {
			continue
		}
		if d.Kind == groups.KindSelfLeave && !native && !c.session.Info().Membership {
			continue // evicted; Spread has no word for that, and the client wants to hear nothing of groups
		}
		if !encoded {
			encoded = true
			m.stats.Encoded++
			extent = m.extent(d, native)
		}
		if m.push(now, c, extent, fx) {
			m.stats.Deliveries++
		}
	}
}

// push queues a frame that is for several sessions. If a session exceeds its limit, endSlow ends it later.
func (m *Machine) push(now time.Duration, c *conn, e session.Extent, fx *Effects) bool {
	if c.queue.Bytes() == 0 {
		c.moved = now // the client has something to read since this moment
	}
	var v session.Verdict
	if c.session.Native() {
		v = c.queue.PushFrames(e)
	} else {
		v = c.queue.Push(e)
	}
	if v != session.Queued {
		m.slow = append(m.slow, slow{c, v.Reason()})
		return false
	}
	m.queued(now, c, e.Len(), fx)
	m.list(c, fx)
	return true
}

// endSlow ends the sessions that exceeded their limits.
func (m *Machine) endSlow(now time.Duration, fx *Effects) {
	for _, s := range m.slow {
		m.dismiss(now, s.conn, s.why, fx)
	}
	m.slow = m.slow[:0]
	m.relieve(now, fx)
}

// shareFrom is the size from which queues refer to the data of a message that arrived in parts. Smaller data is copied:
// so the frames of several messages lie side by side, and take fewer elements of a vectored write.
const shareFrom = 32 << 10

// extent encodes a delivery in one of the client protocols.
func (m *Machine) extent(d *groups.Delivery, native bool) session.Extent {
	if size := len(d.Data.Body); d.Buffer != nil && size >= shareFrom {
		if head, ok := m.encodeHead(d, native); ok {
			m.stats.Shared++
			return m.arena.End(head).With(d.Buffer, size)
		}
	}
	if native {
		return m.arena.End(m.encodeNative(d))
	}
	return m.arena.End(m.encode(d))
}

// encodeHead writes a message without its data. It is false if the protocol puts something between parts of the data.
func (m *Machine) encodeHead(d *groups.Delivery, native bool) ([]byte, bool) {
	x := &d.Data
	if native {
		buf := m.arena.Begin(frame.NativeSize(frame.NativeMessageBody(d.Sender, x.Groups, 0)))
		return frame.AppendNativeMessageHead(buf, frame.Type(x.Type), x.Hint, d.Sender, x.Groups, len(x.Body))
	}
	names := originalNames(x.Groups)
	buf := m.arena.Begin(frame.MulticastSize(len(names), 0))
	return frame.AppendRegularHead(buf, frame.Type(x.Type), m.originalSender(d), x.Hint, names, len(x.Body)), true
}

// originalSender is the sender of a message as clients of the Spread protocol see it.
func (m *Machine) originalSender(d *groups.Delivery) string {
	if len(d.Data.Sender) > frame.MaxUserName || !evs.FitsOriginal(d.Data.Sender) {
		return m.show(evs.ShortPrivate(d.Sender, d.Data.Sender, d.Data.Session, d.Sender[len(d.Data.Sender)+2:]), d.Sender)
	}
	return d.Sender
}

// encode writes a delivery as clients of the Spread protocol get it.
func (m *Machine) encode(d *groups.Delivery) []byte {
	switch d.Kind {
	case groups.KindData:
		names := originalNames(d.Data.Groups)
		buf := m.arena.Begin(frame.MulticastSize(len(names), len(d.Data.Body)))
		return frame.AppendRegular(buf, frame.Type(d.Data.Type), m.originalSender(d), d.Data.Hint, names, d.Data.Body)
	case groups.KindView:
		v := frameView(d.View)
		return frame.AppendView(m.arena.Begin(v.Size()), v, d.Mine)
	case groups.KindSignal:
		return frame.AppendTransition(m.arena.Begin(frame.TransitionSize), d.Group, d.ID)
	case groups.KindSelfLeave:
		return frame.AppendSelfLeave(m.arena.Begin(frame.HeaderSize), d.Group)
	case groups.KindAck, groups.KindReceipt, groups.KindPrimary:
	}
	panic("node: no delivery for clients of the Spread protocol: " + d.Kind.String())
}

// slow is a session that must end because it does not read.
type slow struct {
	conn *conn
	why  session.Reason
}

func frameView(v *groups.View) *frame.View {
	f := &frame.View{Group: v.Group, Cause: v.Cause, ID: v.ID, Members: make([]string, len(v.Members)), Sets: make([][]string, len(v.Sets))}
	for i, x := range v.Members {
		f.Members[i] = x.Short
	}
	for i, s := range v.Sets {
		f.Sets[i] = make([]string, len(s))
		for k, x := range s {
			f.Sets[i][k] = x.Short
		}
	}
	return f
}
