// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/ring"
)

// On a distant ring, the last messages need a rotation until the token comes, and up to two until they are stable. The
// bound lets the leave end before the shell stops the daemon.
const (
	leaveRotations = 3
	maxLeaveTravel = 1500 * time.Millisecond
)

// Leave starts an orderly leave: the daemon sends its accepted messages and tells the others. Effects.Stopped ends it.
func (m *Machine) Leave(now time.Duration, fx *Effects) {
	if m.leaving {
		return
	}
	m.now = now
	m.leaving, m.leaveAt = true, now+m.cfg.LeaveTime
	if m.ring != nil {
		m.leaveAt += min(leaveRotations*m.ring.Travel(), maxLeaveTravel)
	}
	m.Kick(now, fx)
	m.finish(now, fx)
}

// maybeLeave says good-bye when nothing is left to say before it.
func (m *Machine) maybeLeave(now time.Duration, fx *Effects) {
	if !m.leaving || m.stopped {
		return
	}
	if !m.leaveAnnounced {
		hasSentAll := m.backlog.unheld() == 0 && m.next == nil
		idle := m.ring == nil || (hasSentAll && m.ring.Phase() == ring.Operational && m.ring.Stable() >= m.lastMine)
		if !idle && now < m.leaveAt {
			return
		}
		m.leaveAnnounced = true
		if m.ring != nil && m.ring.Release() {
			m.visit(now, m.ring, fx)
		}
		m.membership.Leave(now, &m.mfx)
		m.finish(now, fx)
		return
	}
	if m.membership.State() != membership.StateLeft {
		return
	}
	m.deliverAll(fx)
	m.stopped = true
	if m.cfg.Trace {
		m.trace(fx, evs.Trace{Kind: evs.TraceStop})
	}
	fx.Stopped = true
}
