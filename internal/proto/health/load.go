// SPDX-License-Identifier: Apache-2.0

package health

import "time"

// A daemon with too little processor time answers late. Its peers take that for a failure, and gather. That makes more
// work, and the next attempt fails too. So an overloaded daemon slows down instead: it sends less often, and waits
// longer.
//
// Timers that run late again and again show overload. A single late timer or token does not: a host was paused, or a
// datagram was lost.
//
// From each delay, the daemon derives the token timeout that it needs. noteNeed compares that with the one in force.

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
	slowAt    time.Duration // when the token last came late
	starvedAt time.Duration // when a timer last ran late soon after another late timer
}

// noteNeed reports whether the token timeout in force is shorter than a needed one. If a halved timeout would be too
// short, it also postpones SpeedUp.
func (m *Monitor) noteNeed(t Time, needed, timeout time.Duration) (isTooShort bool) {
	if needed >= timeout/2 {
		m.changedAt = t.Now
	}
	return needed >= timeout
}

// Late records a timer that has run after its time, by a delay. It reports whether that is a new stall, and whether the
// daemon's timers are too short.
func (m *Monitor) Late(t Time, delay time.Duration) (isStall, isTooShort bool) {
	m.delay += (min(delay, t.Timeout) - m.delay) / 4
	if delay < t.Token/lateParts || t.Now-delay <= m.lateAt { // one pause can make several timers late
		return false, false
	}
	isRepeat := t.within(CalmTime, m.lateAt+delay)
	m.lateAt = t.Now
	if !isRepeat {
		return true, false
	}
	m.starvedAt = t.Now
	return true, m.noteNeed(t, lateParts*delay, t.Token<<m.level)
}

// Token records the wait for a token. The timeout is too short if two tokens within CalmTime have taken half of it.
func (m *Monitor) Token(t Time, wait, timeout time.Duration) (isTooShort bool) {
	if !m.noteNeed(t, 2*wait, timeout) {
		return false
	}
	isRepeat := t.within(CalmTime, m.slowAt)
	m.slowAt = t.Now
	return isRepeat
}

// Overdue records that the token of a ring of so many daemons is away. The timeout must allow for a rotation, with a
// margin. That margin does not grow with the timers: each announcement delays the others a little, so one hung member
// would make all daemons slow down twice.
func (m *Monitor) Overdue(t Time, daemons int, timeout time.Duration) (isTooShort bool) {
	return m.noteNeed(t, m.rotation(daemons)+t.Token/2, timeout)
}

// HasStalled reports whether a timer has run late within the last token timeout.
func (m *Monitor) HasStalled(t Time) bool { return t.Now-m.lateAt <= t.Timeout }

// IsLate reports whether the daemon's timers have lately run late again and again. Lost and late packets then say
// nothing about the links.
func (m *Monitor) IsLate(t Time) bool { return t.within(CalmTime, m.starvedAt) }

// rotation returns how long a token would wait for processors if each of the daemons had the delay of this one.
func (m *Monitor) rotation(daemons int) time.Duration { return m.delay * time.Duration(daemons) }

// IsStarved reports whether the daemon cannot be part of a sound majority. largeSize is the number of daemons in a
// large cluster, and otherwise zero. There, a rotation of a quarter of the token timeout also starves the daemon.
func (m *Monitor) IsStarved(t Time, largeSize int) bool {
	return m.rotation(largeSize) >= t.Token/lateParts || m.IsLate(t) || m.StaysOut()
}

// HasRunLate reports whether packets may lately have waited for the daemon to run. See IsStarved for largeSize.
func (m *Monitor) HasRunLate(t Time, largeSize int) bool {
	lacksCPU := m.IsLate(t) || m.isSlowed(t) || lateParts*m.rotation(largeSize) >= t.Token
	return lacksCPU || m.HasStalled(t)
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

// SlowDown doubles the timers, and reports whether they grew. The others must follow each step before the next one.
func (m *Monitor) SlowDown(t Time) bool {
	if m.level == MaxLevel || m.level > m.announced {
		return false
	}
	m.level++
	m.changedAt = t.Now
	return true
}

// ResetLevel makes the timers normal.
func (m *Monitor) ResetLevel() { m.level = 0 }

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
}
