// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"math"
	"time"

	"evensong/internal/proto/data"
)

// While entries have a time to live, the daemons move the clock of the state with ticks. The sender of the last
// effective tick proposes the next one. The others wait a little longer, so usually only one daemon sends ticks.

const (
	// standbyTime is how much longer the other daemons wait at least. Each adds up to as much again.
	standbyTime = 100 * time.Millisecond
	// noClock is a time that the clock never shows. A tick with it only ends leases that are due.
	noClock = math.MaxUint64
)

// ticking proposes the ticks of one daemon.
type ticking struct {
	running  bool          // the state has leases, and the times below are valid
	clock    uint64        // of the state
	movedAt  time.Duration // when this daemon has first seen that clock
	tickedAt time.Duration // when it has seen the last tick that changed anything
	leads    bool          // that tick was its own
	retry    time.Duration // its own tick is under way until then
	due      time.Duration // of its next tick; zero: none
}

// observeTick notes a tick that has changed the state.
func (m *Machine) observeTick(now time.Duration, daemon uint64) {
	t := &m.ticks
	t.tickedAt, t.leads, t.retry = now, daemon == uint64(m.leases.owner), 0
}

// proposeTick sends a tick if the state needs one, and it is time.
func (m *Machine) proposeTick(now time.Duration, fx *Effects) {
	t := &m.ticks
	t.due = 0
	var c data.Clock
	if m.state != nil {
		c = m.state.Clock()
	}
	if !t.running || c.Now != t.clock {
		t.clock, t.movedAt, t.tickedAt, t.retry = c.Now, now, now, 0
	}
	t.running = c.Leases
	if !t.running || !m.status.Commits {
		return
	}
	next := t.movedAt + data.TickTime
	switch {
	case !t.leads:
		t.due = t.tickedAt + data.TickTime + standbyTime + time.Duration(uint64(m.leases.owner)%uint64(standbyTime))
	case c.Overdue:
		t.due = now
	default:
		t.due = next
	}
	t.due = max(t.due, t.retry)
	if now < t.due {
		return
	}
	seen := c.Now
	if now < next {
		seen = noClock
	}
	fx.Updates = append(fx.Updates, data.AppendTick(nil, uint64(m.leases.owner), seen))
	t.retry = now + data.TickTime
	t.due = t.retry
}
