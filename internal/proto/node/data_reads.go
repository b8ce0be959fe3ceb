// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// readLatest begins a latest read. It returns false if the read must go through the order.
func (m *Machine) readLatest(now time.Duration, c *conn, request uint32, flags frame.NativeReadFlags, fx *Effects) bool {
	if flags&frame.NativeReadPage != 0 {
		fx.Pages = append(fx.Pages, c.id)
	}
	read := replica.Read{Conn: c.id, Request: request, Began: now}
	if m.data.fault != dataserver.NoFault || !m.replica.Read(now, read, uint64(m.order.Received()), &m.rfx) {
		return false
	}
	m.charge(c)
	return true
}

// page returns what programs on this host may know: see replica.Page.
func (m *Machine) page(now time.Duration) replica.Page {
	if m.data.fault != dataserver.NoFault {
		return replica.Page{}
	}
	p := m.replica.Page(now, uint64(m.order.Received()), uint64(m.order.Previewed()))
	if p.Until == 0 {
		return p
	}
	// Programs count positions as the state does, and that may lag.
	state := &m.data.progress
	p.Epoch = uint64(state.Epoch)
	if m.data.statuses > 0 || state.Index < m.replica.TermStart() {
		p.Position = replica.NoPosition
	} else if p.Position != replica.NoPosition {
		p.Position += state.Skipped
	}
	return p
}

// renewBefore is how long before the end of the read lease reads go through the node again, which renews it.
const renewBefore = 50 * time.Millisecond

// ReadByPage carries out a short read by lease without the node, and reports success. It works like the latest read of
// a program on this host, with the daemon's state as the copy. The server must take no input meanwhile.
//
// The order matters. The caller has taken the page after the call began. This function then reads the
// state, and last the clock.
func ReadByPage(c *dataserver.Call, page *replica.Page, server *dataserver.Machine, clock func() time.Duration) bool {
	isRead := c.Do == dataserver.CallRead && c.IsShort()
	if !isRead || !server.ReadAt(c, update.Epoch(page.Epoch), page.Position) {
		return false
	}
	if clock() >= page.Until-renewBefore {
		c.Result = nil
		return false
	}
	return true
}

// answerReads answers the latest reads for which the replica has all messages. If clients lack changes, package
// dataserver sends these before the answer.
func (m *Machine) answerReads(now time.Duration, fx *Effects) {
	if m.replica.Reading() {
		if !m.order.More() {
			m.order.Preview(replica.Op, m.replica.HandleReceived)
			m.replica.HandlePreviewed(uint64(m.order.Previewed()))
		}
		m.replica.HandleDelivered(uint64(m.order.Delivered()), &m.rfx)
	}
	if len(m.rfx.Reads) == 0 {
		return
	}
	for _, r := range m.rfx.Reads {
		switch {
		case m.data.fault != dataserver.NoFault:
		case r.Conn >= Outside:
			m.handLeasedCall(r)
		case r.Position != 0 && m.isServed(r.Position):
			m.discharge(r.Conn)
			if c := m.conns[r.Conn]; c != nil && !c.closing {
				ready := frame.NativeReadyInfo{Request: r.Request, Position: uint64(r.Position) + m.data.progress.Skipped}
				ready.Clock = uint64(r.Began)
				m.push(now, c, m.arena.End(frame.AppendNativeReady(m.arena.Begin(readyBytes), ready)), fx)
			}
		default:
			in := dataserver.Input{Kind: dataserver.InputRead, Conn: dataserver.ConnID(r.Conn), Request: r.Request, Position: r.Position}
			if r.Position != 0 {
				in.Began = r.Began
			}
			m.data.queue = append(m.data.queue, in)
			m.data.changed = true
		}
	}
	m.rfx.Reads = m.rfx.Reads[:0]
	m.endSlow(now, fx)
}

// handReadIndexes gives package dataserver the entries that its reads must include.
func (m *Machine) handReadIndexes() {
	for _, f := range m.rfx.ReadIndexes {
		m.data.queue = append(m.data.queue, dataserver.Input{Kind: dataserver.InputReadIndex, ReadID: f.ID, Position: f.Position})
		m.data.changed = true
	}
	if m.rfx.RepeatReads {
		m.data.queue = append(m.data.queue, dataserver.Input{Kind: dataserver.InputRepeatReads})
		m.data.changed = true
	}
	m.rfx.ReadIndexes, m.rfx.RepeatReads = m.rfx.ReadIndexes[:0], false
}

// readyBytes is the size of a READY frame.
const readyBytes = frame.NativeHeaderSize + 24

// isServed reports whether clients have been sent all changes before a position.
func (m *Machine) isServed(position update.Position) bool {
	d := &m.data
	return d.inFlight == 0 && len(d.queue) == 0 && d.epoch == m.replica.Epoch() && d.next >= max(position, m.replica.TermStart())
}
