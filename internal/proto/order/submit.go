// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/evs"
)

// Begin and End accept a message for sending. Append the payload to the buffer from Begin, and pass it to End. Then
// call Kick. The message stays until it has its place in the order. The caller must bound the waiting bytes, which
// Queued returns.
func (m *Machine) Begin(laneID uint64, service evs.Service) (Pending, []byte) {
	l, buf, start := m.backlog.begin(laneID, service)
	return Pending{l, start}, buf
}

// Pending is a message between Begin and End.
type Pending struct {
	lane  *lane
	start int
}

// End accepts the message begun.
func (m *Machine) End(p Pending, buf []byte) { m.backlog.end(p.lane, buf, p.start) }

// Queued is the number of bytes that wait in a lane; QueuedAll in all of them.
func (m *Machine) Queued(laneID uint64) int { return m.backlog.queued(laneID) }

// QueuedAll is the number of bytes that wait in all lanes.
func (m *Machine) QueuedAll() int { return m.backlog.bytes }

// WindowScale is the factor by which long rotations or headroom raise the packets of one visit.
func (m *Machine) WindowScale() int {
	if m.ring == nil {
		return 1
	}
	return m.ring.WindowScale()
}

// CloseLane lets a lane go once it is empty.
func (m *Machine) CloseLane(laneID uint64) { m.backlog.close(laneID) }

// HoldLane keeps the messages of a lane back until ReleaseLanes.
func (m *Machine) HoldLane(laneID uint64) { m.backlog.hold(laneID) }

// ReleaseLanes ends all holds, and reports whether there were any. Then call Kick.
func (m *Machine) ReleaseLanes() bool { return m.backlog.release() }

// Open lets all lanes send: the layer above is ready for their messages in this configuration (GRP-14).
func (m *Machine) Open() { m.backlog.open = true }

// Throttle stops the messages of the other daemons' clients until it is called with false, because a client here cannot
// keep up. It ends with the configuration.
func (m *Machine) Throttle(on bool) {
	if m.ring != nil {
		m.ring.Throttle(on)
	}
}

// wantsToken reports whether messages wait that a visit would send.
func (m *Machine) wantsToken() bool { return m.backlog.Pending() > 0 && !m.leaveAnnounced }

// Kick wakes the token for submitted messages if it rests.
func (m *Machine) Kick(now time.Duration, fx *Effects) {
	if m.ring == nil || !m.wantsToken() {
		return
	}
	m.now = now
	if m.ring.Wake(now, &m.rfx) {
		m.visit(now, m.ring, fx)
	}
	m.ringEffects(now, m.ring, fx)
	m.finish(now, fx)
}
