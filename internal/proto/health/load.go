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

// load is the state of a daemon's back-off under overload.
type load struct {
	level     uint8         // how often the daemon has doubled its timers
	announced uint8         // level in its last packet to all
	changedAt time.Duration // when the level last rose or fell, or a sign has confirmed it
	delay     time.Duration // by which its timers have lately run late, as a moving mean
	lateAt    time.Duration // when a timer last ran late
	absence   time.Duration // how long the daemon had no input before lateAt
	slowAt    time.Duration // when the token last came late
	starvedAt time.Duration // when a timer last ran late soon after another late timer

	wasIgnored bool // this daemon has stalled, and a sound majority has ignored its longer timers
}

// Lateness describes a late timer.
type Lateness struct {
	Hung         bool // the daemon had no input for a whole token timeout, so the others have timed out
	Starved      bool // it is the second late timer within CalmTime
	TooShort     bool // the present timers are too short for this delay
	HalfTooShort bool // timers of half the length would be too short
}

// Late records a timer that has run after its time, by a delay. absence is the time since the daemon's last input.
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
		l.TooShort = delay >= t.Token<<m.level/lateParts
		l.HalfTooShort = delay >= t.Token<<m.level/(2*lateParts)
	}
	return l
}

// HasStalled reports whether a timer has run late within the last token timeout.
func (m *Monitor) HasStalled(t Time) bool { return t.Now-m.lateAt <= t.Timeout }

// IsLate reports whether the daemon's timers have lately run late again and again. Lost and late packets then say
// nothing about the links.
func (m *Monitor) IsLate(t Time) bool { return t.within(CalmTime, m.starvedAt) }

// Rotation returns how long a token would wait for processors if each of the daemons had the delay of this one.
func (m *Monitor) Rotation(daemons int) time.Duration { return m.delay * time.Duration(daemons) }

// IsStarved reports whether the daemon cannot be part of a sound majority. largeSize is the number of daemons in a
// large cluster, and otherwise zero. There, a Rotation of a quarter of the token timeout also starves the daemon.
func (m *Monitor) IsStarved(t Time, largeSize int) bool {
	return m.Rotation(largeSize) >= t.Token/lateParts || m.IsLate(t) || m.StaysOut()
}

// SlowToken records a token that has come after half of its timeout. It reports whether that is the second one within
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

// Announced records that a packet has told Level to all daemons. It returns the level in the previous packet.
func (m *Monitor) Announced() (before uint8) {
	before = m.announced
	m.announced = m.level
	return before
}

// Confirm records a sign that the longer timers are still needed. Unless a sound majority ignores them, they then stay
// until the ring is calm.
func (m *Monitor) Confirm(t Time, isIgnored bool) {
	m.changedAt = t.Now
	m.wasIgnored = m.wasIgnored && isIgnored
}

// SlowDown doubles the timers, and reports whether they grew. The others must follow each step before the next one.
func (m *Monitor) SlowDown() bool {
	if m.level == MaxLevel || m.level > m.announced {
		return false
	}
	m.level++
	return true
}

// Ignored records that a sound majority ignores the timers of this daemon.
func (m *Monitor) Ignored(t Time) {
	m.wasIgnored = m.wasIgnored || (m.level > 0 && t.within(CalmTime, m.lateAt))
}

// HasRecovered reports whether the daemon has stalled beside a sound majority, and is sound again. Its timers must be
// normal before it says that it is sound. Otherwise the majority would adopt them (LIVE-13).
func (m *Monitor) HasRecovered(t Time, largeSize int) bool {
	return m.wasIgnored && !m.IsStarved(t, largeSize)
}

// ResetLevel makes the timers normal.
func (m *Monitor) ResetLevel() {
	m.level = 0
	m.wasIgnored = false
}

// CalmAt returns when SpeedUp is due; zero: the timers are normal. installed is when the ring last changed.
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
