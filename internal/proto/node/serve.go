// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"strings"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/serve"
	"evensong/internal/proto/session"
)

// Clients and the replicated data. An update goes from its session straight into the order. Everything else is for
// package serve, which applies committed updates and talks to clients. The owner runs it: Effects.Data has its inputs,
// and HandleServed takes its effects.
//
// Package serve may be slow. Committed entries then wait in the log, where they are anyway: at most aheadBytes are
// handed over. Requests count as input of their sessions until they are handled, so a session that asks too much is
// not read. Neither the token nor other messages wait.

const (
	aheadBytes = 1 << 20  // of entries that are handed over and not applied
	handBytes  = 64 << 10 // of entries in one input: answers come after its last entry
	entryCost  = 64       // what an entry counts beside its bytes
	askCost    = 1 << 10  // cost of a request, in bytes of input
	logBytes   = 16 << 20 // of entries in the log, before a snapshot takes their place
	failedLogs = 4        // times logBytes, after which a daemon gives up data that have failed
	openBytes  = 64 << 20 // of entries that wait for full or slow disks; then updates wait until half of that is left
)

// dataSide is a node's state for package serve.
type dataSide struct {
	changed bool // there may be inputs to hand over
	queue   []serve.Input

	status   serve.Status // handed over last,
	epoch    uint64       // with these data,
	ring     evs.RingID   // in this configuration
	limit    uint64       // Config.DataLimit, handed over last
	resets   uint64       // how often the replica had replaced its whole log at the last status
	statuses int          // status inputs that package serve has not handled
	reported bool         // there was a first status
	next     uint64       // position of the next entry to hand over
	void     int          // unhandled inputs from before the replica replaced its log
	started  uint64       // see Config.Started
	ahead    int          // see aheadBytes
	handed   int          // inputs that package serve has, and has not handled
	fault    serve.Fault  // package serve is gone for this reason,
	gone     bool         // and the replica, too: see giveUp
	full     bool         // see openBytes

	searching time.Duration // when the daemon began to look for other daemons
	seen      bool          // a daemon with data was connected: see DataUnready

	lease    time.Duration // length of the lease that the timers need, as handed over last
	deadline time.Duration // for serve.InputTime; zero: none
	asked    bool          // for a snapshot in place of old entries
	usage    serve.Usage
	memory   memoryState
	shrink   shrinking
	progress serve.Progress
	timer    commitTimer
}

// handOver queues what concerns a session.
func (m *Machine) handOver(c *conn, in serve.Input) {
	if m.data.fault != serve.NoFault {
		return
	}
	in.Conn = c.id
	m.charge(c)
	m.data.queue = append(m.data.queue, in)
	m.data.changed = true
}

func (m *Machine) charge(c *conn) {
	c.asked += askCost
	m.asked += askCost
}

func (m *Machine) discharge(session uint64) {
	m.asked -= askCost
	if c := m.conns[session]; c != nil {
		c.asked -= askCost
	}
}

// dataRequest handles a frame about replicated data.
func (m *Machine) dataRequest(now time.Duration, c *conn, op *session.Op, fx *Effects) {
	in := serve.Input{Number: uint64(op.Request)}
	switch op.Frame {
	case frame.NativeUpdate:
		m.update(now, c, op.Data, fx)
		return
	case frame.NativeRead:
		if !c.session.MaySome(access.Read) {
			m.mayUse(now, c, access.Read, nil, frame.NativeRead, op.Request, fx)
			return
		}
		if _, flags, _ := frame.ParseNativeRead(op.Data); flags&frame.NativeReadLatest != 0 && m.readLatest(now, c, op.Request, flags, fx) {
			return
		}
		in.Kind = serve.InputRead
	case frame.NativeKeep: // it can make the log longer
		if !c.session.MaySome(access.Change) {
			m.mayUse(now, c, access.Change, nil, frame.NativeKeep, op.Request, fx)
			return
		}
		in.Kind = serve.InputKeepalive
		_, in.Client, _ = frame.ParseNativeKeep(op.Data)
	case frame.NativeMore:
		in.Kind = serve.InputMore
	case frame.NativeDrop:
		in.Kind = serve.InputDrop
	case frame.NativeOpen:
		o, _ := frame.ParseNativeOpen(op.Data)
		if !m.mayUse(now, c, access.Read, o.Space, op.Frame, o.Copy, fx) {
			return
		}
		in.Kind = serve.InputOpen
		in.Open = &serve.Open{Copy: o.Copy, Kind: o.Kind, Epoch: o.Epoch, Position: o.Position, Space: string(o.Space), Object: string(o.Object)}
	default:
		panic("node: no frame about data: " + op.Frame.String())
	}
	m.handOver(c, in)
}

// update submits an update of a client, in the lane of its session. While updates do not commit it is dropped: the
// client sends its open operations again when DATA says that they do.
func (m *Machine) update(now time.Duration, c *conn, update []byte, fx *Effects) {
	u, err := data.Inspect(update)
	if err != nil {
		c.session.Close(now, session.ReasonMalformed, &m.sfx)
		return
	}
	if !c.session.MaySome(access.Change) {
		// Updates without a space are in the log, too: a client that may change nothing must not make it longer.
		request := uint32(u.Number)
		if u.Client == 0 {
			request = 0
		}
		m.mayUse(now, c, access.Change, nil, frame.NativeUpdate, request, fx)
		return
	}
	if u.Space != nil && !m.mayUse(now, c, access.Change, u.Space, frame.NativeUpdate, uint32(u.Number), fx) {
		return
	}
	switch {
	case u.Client == 0:
		m.handOver(c, serve.Input{Kind: serve.InputRegister, Number: u.Number})
	case u.Client != c.client:
		c.client = u.Client
		m.handOver(c, serve.Input{Kind: serve.InputClient, Number: u.Client})
	}
	m.submitUpdate(now, c.id, update)
}

// mayUse judges a request about a space by the access rules, and refuses it if they do not permit it.
func (m *Machine) mayUse(now time.Duration, c *conn, at access.Point, space []byte, t frame.NativeType, request uint32, fx *Effects) bool {
	ok, by := c.session.May(at, space)
	if !ok {
		m.refuse(now, c, &session.Op{At: at, Rule: by, Group: space, Frame: t, Request: request}, fx)
	}
	return ok
}

func (m *Machine) submitUpdate(now time.Duration, lane uint64, update []byte) {
	if m.replica.State() != replica.StateStarted || m.data.full || m.data.fault != serve.NoFault {
		return
	}
	if m.replica.Uncommitted() >= openBytes {
		m.data.full, m.data.changed = true, true
		return
	}
	if m.replica.LacksRoom() {
		update = data.WithoutRoom(update)
	}
	p, buf := m.order.Begin(lane, evs.Safe)
	m.order.End(p, replica.AppendUpdate(buf, update))
	m.data.timer.submit(now)
	m.wake = true
}

// serve gives package serve the new entries.
func (m *Machine) serve(fx *Effects) {
	d := &m.data
	if d.fault != serve.NoFault {
		m.giveUp(fx)
		return
	}
	d.changed = false
	m.handStatus()
	m.handEntries()
	m.shorten()
	d.handed += len(d.queue)
	fx.Data = append(fx.Data, d.queue...)
	d.queue = nil
}

// giveUp drops the data of a daemon whose package serve has failed, once the log is long, because no snapshot will
// replace old entries. To the other daemons this is a crash of the replica. Until then an orderly stop keeps the data,
// in case all daemons have failed in the same way.
func (m *Machine) giveUp(fx *Effects) {
	most := failedLogs * cmp.Or(m.cfg.DataLog, logBytes)
	if old := m.replica.Snapshot(); old != nil {
		most += old.Length
	}
	if m.data.gone || m.replica.Bytes() < most {
		return
	}
	m.dropReplica()
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: "the replicated data on this daemon has stopped, and the daemon has discarded its log of updates, which became too long", Attrs: []evs.Attr{{Key: "reason", Value: m.data.fault.String()}}})
}

// dropReplica forgets the data and their log.
func (m *Machine) dropReplica() {
	m.data.gone = true
	m.replica = replica.New(replica.Config{Me: m.cfg.Me.Name, Voters: m.cfg.DataVoters}, m.remains())
	m.replica.HandleHole()
}

// handStatus hands over whether updates commit, if that has changed, or could have changed in between.
func (m *Machine) handStatus() {
	d := &m.data
	if d.full && m.replica.Uncommitted() < openBytes/2 {
		d.full = false
	}
	s, ring, daemons := m.dataStatus(), evs.RingID{}, 0
	if s.Commits {
		ring, daemons = m.conf.ID.New, len(m.conf.Members)
	} else if m.cfg.LongNames != nil {
		s.Text = strings.NewReplacer(m.cfg.LongNames...).Replace(s.Text)
	}
	epoch := m.replica.Epoch()
	if resets := m.replica.Resets(); resets != d.resets {
		d.resets, d.void = resets, d.handed+len(d.queue)
		if epoch != 0 && epoch == d.epoch { // the state may come from other entries
			d.epoch = 0
			d.statuses++
			d.queue = append(d.queue, serve.Input{Kind: serve.InputStatus, Status: serve.Status{Text: serve.Synchronizing}})
		}
	}
	if epoch != d.epoch {
		d.next = 0
		for _, c := range m.conns {
			c.client = 0 // package serve forgets which sessions get the answers
		}
	}
	var state [][]byte
	if old := m.replica.Snapshot(); old != nil && d.next < old.At { // from another replica, or from disk
		state, d.next = old.State, old.At
	}
	limit := m.cfg.DataLimit
	memory, resized := m.defaultLimit(ring != d.ring || epoch != d.epoch)
	lease := serve.LeaseFor(m.order.Membership().Pause())
	sameSettings := limit == d.limit && !resized && lease == d.lease
	if d.reported && s == d.status && ring == d.ring && epoch == d.epoch && sameSettings && state == nil {
		return
	}
	d.reported, d.status, d.ring, d.epoch, d.limit = true, s, ring, epoch, limit
	d.lease = lease
	d.statuses++
	d.queue = append(d.queue, serve.Input{
		Kind: serve.InputStatus, Status: s, Epoch: epoch, Snapshot: state, Number: m.replica.Committed(),
		Position: m.replica.EpochStart(), Limit: limit, DefaultLimit: memory, Daemons: daemons, Lease: lease,
	})
}

// handEntries hands over committed entries, as many as may wait.
func (m *Machine) handEntries() {
	d := &m.data
	for d.next < m.replica.Committed() && d.ahead < aheadBytes {
		entries := make([][]byte, 0, min(m.replica.Committed()-d.next, handBytes/entryCost/2))
		bytes := 0
		for ; d.next < m.replica.Committed() && bytes < handBytes; d.next++ {
			e := m.replica.Update(d.next)
			entries = append(entries, e)
			bytes += len(e) + entryCost
		}
		d.ahead += bytes
		d.queue = append(d.queue, serve.Input{Kind: serve.InputEntries, Entries: entries})
	}
}

// HandleServed handles the effects of package serve. done are the inputs that it has handled.
func (m *Machine) HandleServed(now time.Duration, done []serve.Input, out *serve.Effects, fx *Effects) {
	m.begin()
	m.served(now, done, out, fx)
	m.finish(now, fx)
}

func (m *Machine) served(now time.Duration, done []serve.Input, out *serve.Effects, fx *Effects) {
	if m.data.fault != serve.NoFault {
		return
	}
	if f := out.Fault; f != serve.NoFault {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: f.String()})
		m.stopData(now, f, fx)
		return
	}
	if out.Doubt {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: "the replicated data of half of the daemons differs from that of this one; find out which is right, as \"evensong help keep-data\" says"})
	}
	if out.Lost {
		fx.Notes = append(fx.Notes, evs.Note{Level: evs.Error, Text: "a program has seen an update that the daemons have lost, because a disk was damaged or restored. The program opens its copies again. Check the disks, and look for the update with \"evensong data dropped\""})
	}
	for i := range done {
		in := &done[i]
		for _, e := range in.Entries {
			m.data.ahead -= len(e) + entryCost
		}
		if in.Kind == serve.InputStatus {
			m.data.statuses--
		}
		if in.Conn != 0 {
			m.discharge(in.Conn)
		}
	}
	m.data.handed -= len(done)
	if m.data.next < m.replica.Committed() {
		m.data.changed = true
	}
	void := m.data.void > 0 // a snapshot may be of a log that the replica has replaced
	m.data.void = max(m.data.void-len(done), 0)
	if s := out.Snapshot; s != nil {
		if !void && (!m.cfg.Trace || m.isTraced(s.At, fx)) { // else again soon: the trace needs the entries
			m.replica.Compact(s.Epoch, s.At, s.State)
		}
		m.data.asked = false
	}
	for _, u := range out.Updates {
		m.submitUpdate(now, replicaLane, u)
	}
	fx.Suspects = append(fx.Suspects, out.Suspects...)
	for _, id := range out.ReadIndexes {
		m.replica.ReadIndex(id, &m.rfx)
	}
	m.sendReplica()
	m.data.deadline, m.data.usage, m.data.progress = out.Deadline, out.Usage, out.Progress
	m.noteSize(now, done)
	for i := range out.Replies {
		m.reply(now, &out.Replies[i], fx)
	}
	for i := range out.Frames {
		f := &out.Frames[i]
		var e session.Extent
		encoded := false
		for _, id := range f.Conns {
			c := m.conns[id]
			if c == nil || c.closing {
				continue
			}
			if !encoded {
				encoded = true
				m.stats.Encoded++
				e = m.arena.End(append(m.arena.Begin(len(f.Bytes)), f.Bytes...))
			}
			if m.push(now, c, e, fx) {
				m.stats.Deliveries++
			}
		}
		m.endSlow(now, fx)
	}
}

// HandleDataFailed handles a failure of package serve, which will answer no more. Its clients learn it.
func (m *Machine) HandleDataFailed(now time.Duration, fx *Effects) {
	m.begin()
	m.stopData(now, serve.FaultInternal, fx)
	m.finish(now, fx)
}

// stopData lets the daemon continue without its data, and gives clients the reason.
func (m *Machine) stopData(now time.Duration, why serve.Fault, fx *Effects) {
	m.data.fault, m.data.deadline, m.data.queue = why, 0, nil
	if why == serve.FaultDiffers { // no other replica must copy them
		m.dropReplica()
	}
	m.asked = 0
	for _, c := range m.conns {
		c.asked = 0
	}
	for _, c := range m.nativeSessions() {
		if c.data {
			m.sendFailed(now, c, fx)
		}
	}
	m.endSlow(now, fx)
}

// sendFailed tells a client that the data of this daemon has failed.
func (m *Machine) sendFailed(now time.Duration, c *conn, fx *Effects) {
	i := frame.NativeDataInfo{Sentence: m.faultText()}
	m.push(now, c, m.arena.End(frame.AppendNativeData(m.arena.Begin(frame.NativeSize(12+len(i.Sentence))), &i)), fx)
}
