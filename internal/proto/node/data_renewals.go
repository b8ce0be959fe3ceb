// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/order"
	"evensong/internal/proto/update"
)

// The renewal of a lease does not wait behind bulk work. The node reads ahead on a connection that has sent a KEEP, and
// takes its short frames even while the input is full. The resulting updates have a lane of their own.

const (
	// renewalLane has the updates that keep sessions and etcd's leases alive.
	renewalLane = order.UrgentLane
	// reserveBytes bounds the frames that a connection can send while the input is full. Further ones wait.
	reserveBytes = 4 << 10
	// reserveCost is added for each of these frames, and so bounds their number.
	reserveCost = 64
	// renewerWriteBytes bounds one write to such a connection, because no KEPT can overtake the bytes of a writer.
	renewerWriteBytes = 256 << 10
)

// isRenewal reports whether an update of package dataserver belongs in renewalLane. For renewer, see
// dataserver.Effects.
func isRenewal(encoded []byte, renewer update.Registration) bool {
	u, _ := update.Parse(encoded) // the daemon has encoded it
	switch u.Verb {
	case update.VerbKeepalive, update.VerbAttach, update.VerbAttachShort, update.VerbSessionLease, update.VerbRegister:
		return true
	default:
		return renewer != 0 && u.Client == renewer
	}
}

// readAhead returns how many bytes of c may wait for the token. free is the unused part of the share of all clients.
// Holders of leases leave half of that share to the usual limits.
func (m *Machine) readAhead(c *conn, free int) int {
	if c.renews && free > m.senderMemory(m.cfg.InputMemory)/2 {
		return max(m.inputBytes(), frame.NativeKeepWindow+update.MaxUpdate) // the last update may exceed the window
	}
	return m.inputBytes()
}

// regainsReserve reports whether c has used its reserve, and none of its frames waits in the node any more.
func (m *Machine) regainsReserve(c *conn) bool {
	return c.reserveUsed > 0 && m.order.Queued(c.id)+c.unhandled == 0
}

// readInput gives a session as much of b as it may take, and returns that count.
func (m *Machine) readInput(now time.Duration, c *conn, b []byte) int {
	room := m.roomNow(now, c)
	if room > 0 {
		c.turnAt = now
	}
	if room > 0 || m.regainsReserve(c) {
		c.reserveUsed = 0
	}
	hasReserve := c.renews && !c.over && !m.blocking()
	if room > 0 || !hasReserve || !c.session.IsShortNext(b, reserveBytes-c.reserveUsed) {
		return c.session.HandleInput(now, b, room, &m.sfx)
	}
	n := c.session.HandleInput(now, b, 1, &m.sfx) // one frame
	c.reserveUsed += n + reserveCost
	return n
}

// Renews reports whether a connection has sent a KEEP. The caller should then keep few unsent bytes in its socket.
func (m *Machine) Renews(id uint64) bool {
	c := m.conns[id]
	return c != nil && c.renews
}

// addBarrier keeps a KEPT from overtaking any frame that waits at present.
func (c *conn) addBarrier() { c.barrier = c.queue.Wrote() + uint64(c.queue.Bytes()) }

// sendEarly puts the copy of a KEPT at the front of a long queue, unless a barrier waits there. The copy is a barrier
// too, so that a client that does not read causes no work.
func (m *Machine) sendEarly(k dataserver.EarlyKept) {
	c := m.conns[uint64(k.Conn)]
	if c == nil || c.closing || c.queue.Bytes() <= renewerWriteBytes || c.queue.Wrote() < c.barrier {
		return
	}
	const size = frame.NativeHeaderSize + 16
	c.barrier = c.queue.Overtake(m.arena.End(frame.AppendNativeKept(m.arena.Begin(size), k.NativeKeptInfo)))
}
