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
// Among more than largeAt daemons, failed attempts and tokens that nearly come too late also show overload.

// HandleLate reports that a timer of this daemon has run after its time, by a delay. absence is the time since the
// daemon's last input.
func (m *Machine) HandleLate(now, delay, absence time.Duration, fx *Effects) {
	isStall, isTooShort := m.health.Late(m.healthTime(now), delay)
	if isTooShort {
		m.slowDown(now)
	}
	if isStall && absence >= m.timers.stall {
		m.blameStall(now, true, fx)
	}
}

// HandleTokenWait reports that the token has come after a wait, and the timeout that was in force for it.
func (m *Machine) HandleTokenWait(now, wait, timeout time.Duration) {
	if m.hasStarvedMinority(now, m.confSet) {
		return
	}
	isTooShort := m.health.Token(m.healthTime(now), wait, timeout)
	if isTooShort && m.isLarge() {
		m.slowDown(now)
	}
}

// HandleOverdue reports that more than half of the token timeout has passed without the token.
func (m *Machine) HandleOverdue(now time.Duration) {
	if m.isLarge() && m.health.Overdue(m.healthTime(now), m.timers.living, m.TokenTimeout()) {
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
	if m.cfg.FixedTimers || m.health.Level() == health.MaxLevel {
		return false
	}
	if m.health.SlowDown(m.healthTime(now)) {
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
	return m.health.CalmAt(m.since, m.timers.base)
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

// hasRecovered reports whether a sound majority has ignored this daemon, which is sound again. Its timers must be
// normal before it says so. Otherwise the majority would adopt them (LIVE-13).
func (m *Machine) hasRecovered(now time.Duration) bool { return m.ignored.has(0) && !m.isStarved(now) }

// announced returns the token timeout in a Join of a daemon at a level of overload. The level is added, so that others
// can tell overload from a file with twice the timeout.
func announced(timeout time.Duration, level uint8) uint32 {
	return millis(timeout)<<level + uint32(level)
}

// timeoutMillis returns the token timeout that a daemon with the same file announces at a level of overload.
func (m *Machine) timeoutMillis(level uint8) uint32 { return announced(m.cfg.TokenTimeout, level) }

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
