// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/packet"
)

// A daemon with too little processor time answers late. Its peers take that for a failure, and gather. That makes more
// work, and the next attempt fails too. So an overloaded daemon slows down instead: it sends less often, and waits
// longer. The timers in its Joins and probes say so, and the others wait for the slowest (Pace). They do not
// wait for starved daemons while they are a sound majority themselves.
//
// Timers that run late again and again show overload. Among more than largeAt daemons, so do a failed attempt, and
// tokens that nearly come too late. A single late timer or token does not: a host was paused, or a datagram was lost.

const (
	// maxSlowdown is how often a daemon doubles its timers at most.
	maxSlowdown = 2
	// calmTime is how many token timeouts without a sign of overload halve the timers again.
	calmTime = 8
	// lateParts divides the token timeout. A timer is late after one such part.
	lateParts = 4
)

// overload is the state of a daemon's back-off.
type overload struct {
	level     uint8         // the daemon's timers are doubled so often
	delay     time.Duration // by which its timers have lately run late, as a moving mean
	announced uint8         // level in its last packet to all
	changedAt time.Duration // when the level last rose or fell, or a sign has confirmed it
	lateAt    time.Duration // when a timer last ran late
	absence   time.Duration // how long the daemon had no input before lateAt
	slowAt    time.Duration // when the token last came late
	starvedAt time.Duration // when a timer last ran late soon after another late timer
	ignored   set           // starved daemons whose timers do not count, because the others are a sound majority

	wasIgnored bool // this daemon has stalled, and a sound majority has ignored its longer timers

	strictUntil time.Duration // until then, a failed attempt counts even if it has a silent member
}

// confirm records that the longer timers are still needed. Without a sound majority, it cancels their early reset.
func (o *overload) confirm(now time.Duration) {
	o.changedAt = now
	o.wasIgnored = o.wasIgnored && o.ignored.has(0)
}

// HandleLate reports that a timer of this daemon has run after its time, by a delay. absence is the time since the
// daemon's last input.
func (m *Machine) HandleLate(now, delay, absence time.Duration, fx *Effects) {
	o := &m.overload
	o.delay += (min(delay, m.cfg.TokenTimeout) - o.delay) / 4
	if delay < m.timers.token/lateParts || now-delay <= o.lateAt { // one pause can make several timers late
		return
	}
	again := now-delay-o.lateAt < calmTime*m.cfg.TokenTimeout
	o.lateAt = now
	o.absence = absence
	if again {
		m.starve(now, delay)
	}
	if absence >= m.timers.token {
		m.blameStall(now, fx)
	}
}

// starve handles a timer that has run late soon after another one.
func (m *Machine) starve(now, delay time.Duration) {
	o := &m.overload
	o.starvedAt = now
	if m.toldCondition&packet.Starved == 0 {
		m.announceSoon(now)
	}
	if delay >= m.timers.token<<o.level/lateParts {
		m.slowDown(now)
	} else if delay >= m.timers.token<<o.level/(2*lateParts) {
		o.confirm(now) // half of these timers would be too short
	}
}

// HandleTokenWait reports that the token has come after a wait, and the timeout that was in force for it.
func (m *Machine) HandleTokenWait(now, wait, timeout time.Duration) {
	o := &m.overload
	if wait <= timeout/4 || m.hasStarvedMinority(now, m.confSet) {
		return
	}
	o.confirm(now) // with half of the timeout, the token would be slow
	if wait <= timeout/2 {
		return
	}
	if (m.isLarge() || m.isOverloaded(now, m.confSet)) && now-o.slowAt < calmTime*m.cfg.TokenTimeout {
		m.slowDown(now)
	}
	o.slowAt = now
}

// isOverloaded reports whether this daemon, or another one of a small set, has too little processor time.
func (m *Machine) isOverloaded(now time.Duration, c set) bool {
	return m.Starved(now) || !m.isLarge() && m.hasSlowed(c)
}

// hasStarvedMinority reports whether starved daemons explain the trouble of a set, while this daemon belongs to a sound
// majority.
func (m *Machine) hasStarvedMinority(now time.Duration, c set) bool {
	return !m.overload.ignored.and(c).empty() && !m.isStarved(now)
}

// isStarved reports whether this daemon cannot be part of a sound majority. In a large cluster, that is so if the usual
// delay of its timers at each member would take a quarter of the token timeout.
func (m *Machine) isStarved(now time.Duration) bool {
	crowded := m.isLarge() && m.overload.delay*time.Duration(m.timers.living) >= m.timers.token/lateParts
	return crowded || m.Starved(now) || m.flapping.staysOut
}

// HandleOverdue reports that more than half of the token timeout has passed without the token. If each member waits for
// a processor as long as this one, the token may only be slow.
//
// Doubled timers grow only if such a rotation would exceed them. Each announcement of longer timers delays the others
// a little. So one hung member would otherwise make all daemons double their timers twice.
func (m *Machine) HandleOverdue(now time.Duration) {
	rotation := m.overload.delay * time.Duration(m.timers.living)
	if !m.isLarge() || rotation < m.timers.token/2 {
		return
	}
	m.overload.confirm(now)
	isDoubled := m.pace.Slowest >= 2*m.cfg.TokenTimeout
	if !isDoubled || rotation >= m.TokenTimeout() {
		m.slowDown(now)
	}
}

// slowDown doubles the timers, and reports whether they could grow.
func (m *Machine) slowDown(now time.Duration) bool {
	o := &m.overload
	o.confirm(now)
	if m.cfg.FixedTimers || o.level == maxSlowdown {
		return false
	}
	if o.level <= o.announced { // the others must follow each step
		o.level++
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
	o := &m.overload
	if o.announced == o.level {
		return
	}
	if o.announced == 0 {
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloaded})
	} else if o.level == 0 {
		fx.Notes = append(fx.Notes, Note{Kind: NoteOverloadEnded})
	}
	o.announced = o.level
	m.keepPace(now)
}

// calmAt returns when the ring has been calm for long enough to halve the timers; zero: they stay.
func (m *Machine) calmAt() time.Duration {
	if m.overload.level == 0 || m.state != StateOperational {
		return 0
	}
	return max(m.overload.changedAt, m.since) + calmTime*m.cfg.TokenTimeout
}

// maybeSpeedUp halves the timers of a ring that has been calm.
func (m *Machine) maybeSpeedUp(now time.Duration) {
	at := m.calmAt()
	if at == 0 || now < at {
		return
	}
	m.overload.level--
	m.overload.changedAt = now
	m.keepPace(now)
	// All members get here at about the same time, so they spread their announcements.
	m.tickAt = min(m.tickAt, now+1+time.Duration(m.rnd.Int64N(int64(m.timers.quickProbe))))
}

// hasRecovered reports whether this daemon has stalled beside a sound majority, and is sound again. Its timers must be
// normal before it says that it is sound. Otherwise the majority would adopt them (LIVE-13).
func (m *Machine) hasRecovered(now time.Duration) bool {
	return m.overload.wasIgnored && !m.isStarved(now)
}

// timeoutMillis returns the token timeout in a Join of a daemon at a level of overload. The level is added, so that
// others can tell overload from a file with twice the timeout.
func (m *Machine) timeoutMillis(level uint8) uint32 {
	return millis(m.cfg.TokenTimeout)<<level + uint32(level)
}

// isMyTimeout reports whether the token timeout in a Join comes from a file like mine.
func (m *Machine) isMyTimeout(ms uint32) bool {
	for level := range uint8(maxSlowdown + 1) {
		if ms == m.timeoutMillis(level) {
			return true
		}
	}
	return false
}

// hasSlowed reports whether another daemon of a set has announced overload.
func (m *Machine) hasSlowed(c set) bool {
	for _, s := range m.order {
		if s != 0 && c.has(s) && m.hasSlowedDown(m.rows[s]) {
			return true
		}
	}
	return false
}

// hasSlowedDown reports whether r has announced overload.
func (m *Machine) hasSlowedDown(r *row) bool {
	ms := millis(r.timeout)
	return ms != m.timeoutMillis(0) && m.isMyTimeout(ms)
}

// Starved reports whether this daemon has lately had too little processor time. Lost and late packets then say nothing
// about the links.
func (m *Machine) Starved(now time.Duration) bool {
	return now-m.overload.starvedAt < calmTime*m.cfg.TokenTimeout
}

// Slowdown returns the factor by which overload has stretched the timers of this daemon.
func (m *Machine) Slowdown() int { return 1 << m.overload.level }
