// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Package health says when an overloaded daemon slows down. The timers in its Joins and probes say so, and the others
// wait for the slowest (Pace). They do not wait for starved daemons while they are a sound majority themselves.
//
// Among more than largeAt daemons, a failed attempt and tokens that nearly come too late also show overload.

// HandleLate reports that a timer of this daemon has run after its time, by a delay. absence is the time since the
// daemon's last input.
func (m *Machine) HandleLate(now, delay, absence time.Duration, fx *Effects) {
	late := m.health.Late(m.healthTime(now), delay, absence)
	if late.Starved && m.toldCondition&packet.Starved == 0 {
		m.announceSoon(now)
	}
	if late.TooShort {
		m.slowDown(now)
	} else if late.HalfTooShort {
		m.confirmSlowdown(now)
	}
	if late.Hung {
		m.blameStall(now, fx)
	}
}

// confirmSlowdown records that the longer timers are still needed.
func (m *Machine) confirmSlowdown(now time.Duration) {
	m.health.Confirm(m.healthTime(now), m.ignored.has(0))
}

// HandleTokenWait reports that the token has come after a wait, and the timeout that was in force for it.
func (m *Machine) HandleTokenWait(now, wait, timeout time.Duration) {
	if wait <= timeout/4 || m.hasStarvedMinority(now, m.confSet) {
		return
	}
	m.confirmSlowdown(now) // with half of the timeout, the token would be slow
	if wait <= timeout/2 {
		return
	}
	again := m.health.SlowToken(m.healthTime(now))
	if again && m.isLarge() {
		m.slowDown(now)
	}
}

// HandleOverdue reports that more than half of the token timeout has passed without the token. If each member waits for
// a processor as long as this one, the token may only be slow.
//
// Doubled timers grow only if such a rotation would exceed them. Each announcement of longer timers delays the others
// a little. So one hung member would otherwise make all daemons double their timers twice.
func (m *Machine) HandleOverdue(now time.Duration) {
	rotation := m.health.Rotation(m.largeSize())
	if rotation < m.timers.token/2 {
		return
	}
	m.confirmSlowdown(now)
	isDoubled := m.pace.Slowest >= 2*m.cfg.TokenTimeout
	if !isDoubled || rotation >= m.TokenTimeout() {
		m.slowDown(now)
	}
}

// largeSize returns the number of daemons in a large cluster, and otherwise zero.
func (m *Machine) largeSize() int {
	if m.isLarge() {
		return m.timers.living
	}
	return 0
}

// Starved reports whether this daemon has lately had too little processor time. Lost and late packets then say nothing
// about the links.
func (m *Machine) Starved(now time.Duration) bool { return m.health.IsLate(m.healthTime(now)) }

// isStarved reports whether this daemon cannot be part of a sound majority.
func (m *Machine) isStarved(now time.Duration) bool {
	return m.health.IsStarved(m.healthTime(now), m.largeSize())
}

// isStarvedPeer reports whether r says that it is starved. Daemons of older releases say that only by their timers.
func (m *Machine) isStarvedPeer(r *row) bool {
	if r.features.Has(evs.FeatureRollCall) {
		return r.condition&packet.Starved != 0
	}
	return m.hasSlowedDown(r)
}

// hasSlowedDown reports whether r has announced overload.
func (m *Machine) hasSlowedDown(r *row) bool {
	ms := millis(r.timeout)
	return ms != m.timeoutMillis(0) && m.isMyTimeout(ms)
}

// isOverloaded reports whether this daemon, or another one of a small set, has too little processor time.
func (m *Machine) isOverloaded(now time.Duration, c set) bool {
	for _, s := range m.order {
		if s != 0 && !m.isLarge() && c.has(s) && m.hasSlowedDown(m.rows[s]) {
			return true
		}
	}
	return m.Starved(now)
}

// hasStarvedMinority reports whether starved daemons explain the trouble of a set, while this daemon belongs to a sound
// majority.
func (m *Machine) hasStarvedMinority(now time.Duration, c set) bool {
	return !m.ignored.and(c).empty() && !m.isStarved(now)
}

// slowDown doubles the timers, and reports whether they could grow.
func (m *Machine) slowDown(now time.Duration) bool {
	m.confirmSlowdown(now)
	if m.cfg.FixedTimers || m.health.Level() == health.MaxLevel {
		return false
	}
	if m.health.SlowDown() {
		m.keepPace(now)
		m.announceSoon(now)
	}
	return true
}

// announceSoon sends the next packet to all early, so that the others learn the new timers.
func (m *Machine) announceSoon(now time.Duration) {
	if m.state == StateOperational && m.soonAt == 0 {
		m.soonAt = max(now, m.sentAt+m.timers.announce, 1)
	}
}

// noteAnnounced follows a packet to all daemons, which has told them the timers of this one.
func (m *Machine) noteAnnounced(now time.Duration, fx *Effects) {
	before, level := m.health.Announced(), m.health.Level()
	switch {
	case before == level:
		return
	case before == 0:
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloaded})
	case level == 0:
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloadEnded})
	}
	m.keepPace(now)
}

// calmAt returns when the ring has been calm for long enough to halve the timers; zero: they stay.
func (m *Machine) calmAt() time.Duration {
	if m.state != StateOperational {
		return 0
	}
	return m.health.CalmAt(m.since, m.cfg.TokenTimeout)
}

// maybeSpeedUp halves the timers of a ring that has been calm.
func (m *Machine) maybeSpeedUp(now time.Duration) {
	at := m.calmAt()
	if at == 0 || now < at {
		return
	}
	m.health.SpeedUp(m.healthTime(now))
	m.keepPace(now)
	// All members get here at about the same time, so they spread their announcements.
	m.tickAt = min(m.tickAt, now+1+time.Duration(m.rnd.Int64N(int64(m.timers.quickProbe))))
}

// hasRecovered reports whether this daemon has stalled beside a sound majority, and is sound again.
func (m *Machine) hasRecovered(now time.Duration) bool {
	return m.health.HasRecovered(m.healthTime(now), m.largeSize())
}

// timeoutMillis returns the token timeout in a Join of a daemon at a level of overload. The level is added, so that
// others can tell overload from a file with twice the timeout.
func (m *Machine) timeoutMillis(level uint8) uint32 {
	return millis(m.cfg.TokenTimeout)<<level + uint32(level)
}

// isMyTimeout reports whether the token timeout in a Join comes from a file like mine.
func (m *Machine) isMyTimeout(ms uint32) bool {
	for level := range uint8(health.MaxLevel + 1) {
		if ms == m.timeoutMillis(level) {
			return true
		}
	}
	return false
}

// Slowdown returns the factor by which overload has stretched the timers of this daemon.
func (m *Machine) Slowdown() int { return 1 << m.health.Level() }
