// SPDX-License-Identifier: Apache-2.0

package health

import "time"

// A daemon with too little processor time answers late. Its peers take that for a failure, and gather. That makes more
// work, and the next attempt fails too. So an overloaded daemon slows down instead: it sends less often, and waits
// longer.
//
// Timers that run late again and again show overload. A single late timer or token does not: a host was paused, or a
// datagram was lost.

const (
	// MaxLevel is how often a daemon doubles its timers at most.
	MaxLevel = 2
	// lateParts divides the token timeout. A timer is late after one such part.
	lateParts = 4
)

type load struct {
	level     uint8         // the daemon's timers are doubled so often
	announced uint8         // level in its last packet to all
	changedAt time.Duration // when the level last rose or fell, or a sign has confirmed it
	delay     time.Duration // by which its timers have lately run late, as a moving mean
	lateAt    time.Duration // when a timer last ran late
	absence   time.Duration // how long the daemon had no input before lateAt
	slowAt    time.Duration // when the token last came late
	starvedAt time.Duration // when a timer last ran late soon after another late timer

	wasIgnored bool // this daemon has stalled, and a sound majority has ignored its longer timers
}

// Lateness is what a late timer means.
type Lateness struct {
	Hung    bool // the daemon had no input for a whole token timeout, so the others have waited in vain
	Starved bool // it is the second late timer within CalmTime
	Tight   bool // the present timers are too short for this delay
	Close   bool // half of them would be
}

// Late takes a timer that has run after its time, by a delay. absence is the time since the daemon's last input.
func (m *Monitor) Late(t Time, delay, absence time.Duration) (l Lateness) {
	m.delay += (min(delay, t.Timeout) - m.delay) / 4
	if delay < t.Token/lateParts || t.Now-delay <= m.lateAt { // one pause can make several timers late
		return l
	}
	l.Hung = absence >= t.Token
	l.Starved = t.within(CalmTime, m.lateAt+delay)
	m.lateAt = t.Now
	m.absence = absence
	if l.Starved {
		m.starvedAt = t.Now
		l.Tight = delay >= t.Token<<m.level/lateParts
		l.Close = delay >= t.Token<<m.level/(2*lateParts)
	}
	return l
}

// HasStalled reports whether a timer has run late within the last token timeout.
func (m *Monitor) HasStalled(t Time) bool { return t.Now-m.lateAt <= t.Timeout }

// IsLate reports whether the daemon's timers have lately run late again and again. Lost and late packets then say
// nothing about the links.
func (m *Monitor) IsLate(t Time) bool { return t.within(CalmTime, m.starvedAt) }

// Rotation returns how long a token would wait for processors if so many daemons had the delay of this one.
func (m *Monitor) Rotation(daemons int) time.Duration { return m.delay * time.Duration(daemons) }

// IsStarved reports whether the daemon cannot be part of a sound majority. crowd is the number of daemons in a large
// cluster, and otherwise zero. There it is enough that such a rotation takes a quarter of the token timeout.
func (m *Monitor) IsStarved(t Time, crowd int) bool {
	return m.Rotation(crowd) >= t.Token/lateParts || m.IsLate(t) || m.StaysOut()
}

// SlowToken takes a token that has come after half of its timeout, and reports whether it is the second one within
// CalmTime.
func (m *Monitor) SlowToken(t Time) bool {
	again := t.within(CalmTime, m.slowAt)
	m.slowAt = t.Now
	return again
}

// Level returns how often the daemon has doubled its timers.
func (m *Monitor) Level() uint8 { return m.level }

// SharedLevel returns the part of Level that the other daemons know. A daemon sends less often only by that much.
func (m *Monitor) SharedLevel() uint8 { return min(m.level, m.announced) }

// Announced follows a packet that has told Level to all daemons. It returns the level of the packet before.
func (m *Monitor) Announced() (before uint8) {
	before = m.announced
	m.announced = m.level
	return before
}

// Confirm takes a sign that the longer timers are still needed. Unless a sound majority ignores them, they then stay
// until the ring is calm.
func (m *Monitor) Confirm(t Time, isIgnored bool) {
	m.changedAt = t.Now
	m.wasIgnored = m.wasIgnored && isIgnored
}

// SlowDown doubles the timers, and reports whether it has. The others must follow each step before the next one.
func (m *Monitor) SlowDown() bool {
	if m.level == MaxLevel || m.level > m.announced {
		return false
	}
	m.level++
	return true
}

// Ignored says that a sound majority ignores the timers of this daemon.
func (m *Monitor) Ignored(t Time) {
	m.wasIgnored = m.wasIgnored || (m.level > 0 && t.within(CalmTime, m.lateAt))
}

// HasRecovered reports whether the daemon has stalled beside a sound majority, and is sound again. Its timers must be
// normal before it says that it is sound. Otherwise the majority would adopt them (LIVE-13).
func (m *Monitor) HasRecovered(t Time, crowd int) bool { return m.wasIgnored && !m.IsStarved(t, crowd) }

// ResetLevel makes the timers normal.
func (m *Monitor) ResetLevel() {
	m.level = 0
	m.wasIgnored = false
}

// CalmAt returns when a ring that was installed at a time has been calm for long enough; zero: the timers are normal.
func (m *Monitor) CalmAt(installed, timeout time.Duration) time.Duration {
	if m.level == 0 {
		return 0
	}
	return max(m.changedAt, installed) + CalmTime*timeout
}

// SpeedUp halves the timers, at the time of CalmAt.
func (m *Monitor) SpeedUp(t Time) {
	m.level--
	m.changedAt = t.Now
	m.wasIgnored = m.wasIgnored && m.level > 0
}
