// SPDX-License-Identifier: Apache-2.0

package health

import "time"

// The score counts the pauses of the ring that the daemon has caused, in token timeouts. The others wait for a hung
// daemon for one timeout, however long it hangs. A failed link slows the ring for several.

const (
	// limit is the score at which a daemon is unsound.
	limit = 3
	// maxWeight bounds the score. At the limit, it decays after CalmTime. Each further point doubles that time.
	maxWeight = limit + 2
	// watchParts divides the token timeout. A daemon that stays out sets a timer after each part, to notice stalls.
	watchParts = 8
)

// cause is the kind of an event that has raised the score.
type cause uint8

const (
	byStall cause = iota
	byAccusation
	byLoss
	byProgram
)

// score has the events that count against the daemon, and the timers of a daemon that stays out.
type score struct {
	weight       int           // the score, from 0 to maxWeight
	cause        cause         // of the last event
	raisedAt     time.Duration // of the last event, or of the return after it
	raisedBefore time.Duration // raisedAt without the last event, while Installed may excuse it; zero: it may not
	countedAt    time.Duration // the end of the last stall that has counted
	isLossy      bool          // most links of the daemon lose packets
	slowedAt     time.Duration // when its program last slowed it

	isAccused  bool          // a roll call has accused the daemon, which has not returned to a majority yet
	returnedAt time.Duration // of the last such return

	watchAt time.Duration // the next timer while the daemon stays out; zero: it does not stay out
	soundAt time.Duration // when the others were last sound, while it stays out
}

// StaysOut reports whether the daemon joins no ring with others.
func (m *Monitor) StaysOut() bool { return m.watchAt != 0 }

// IsLossy reports whether most links of the daemon lose packets.
func (m *Monitor) IsLossy() bool { return m.isLossy }

// BlamesLoss reports whether the daemon is lossy, or still stays out because of earlier loss.
func (m *Monitor) BlamesLoss() bool { return m.isLossy || (m.StaysOut() && m.cause == byLoss) }

// BlamesProgram reports whether the daemon stays out because its program slows it.
func (m *Monitor) BlamesProgram() bool { return m.StaysOut() && m.cause == byProgram }

func (m *Monitor) isSlowed(t Time) bool { return t.within(CalmTime, m.slowedAt) }

// Slowed records that the daemon's program slows it, and reports whether the daemon is unsound. The first report only
// makes it say that it is failing, so that no daemon leaves if all programs are busy.
func (m *Monitor) Slowed(t Time) bool {
	isRepeat := m.isSlowed(t)
	m.slowedAt = t.Now
	return isRepeat && !m.StaysOut()
}

// IsFailing reports whether the daemon is unsound, or one event away from that. The others do not count on it then:
// all daemons may have paused together, or the whole network may lose packets.
func (m *Monitor) IsFailing(t Time) bool {
	return m.isLossy || m.weightAt(t) >= limit-1 || m.isSlowed(t)
}

// weightAt returns the score. It is gone after Memory without an event.
func (m *Monitor) weightAt(t Time) int {
	if t.Now-m.raisedAt > Memory*t.Timeout && !m.StaysOut() {
		return 0
	}
	return m.weight
}

// raise sets the score after an event, and reports whether the daemon is unsound.
func (m *Monitor) raise(t Time, why cause, weight int) bool {
	m.weight = min(weight, maxWeight)
	m.raisedAt = t.Now
	m.raisedBefore = 0
	m.cause = why
	return m.weight >= limit
}

// Waited records a timeout in a ring or a change with other daemons. It counts if a stall of this daemon has just
// ended, or if the daemon is late again and again: its longer timers then miss some stalls. Each stall counts once.
// hasHung says that the stall took a whole token timeout. Waited reports whether the daemon is unsound.
func (m *Monitor) Waited(t Time, hasHung bool) bool {
	isLikelyCause := t.Now-m.lateAt <= t.Token || m.IsLate(t)
	if m.StaysOut() || m.lateAt == m.countedAt || !isLikelyCause {
		return false
	}
	m.countedAt = m.lateAt
	before := m.raisedAt
	isUnsound := m.raise(t, byStall, m.weightAt(t)+1)
	if !hasHung {
		m.raisedBefore = before
	}
	return isUnsound
}

// Accused records an accusation by a roll call, and reports whether the daemon is unsound. One verdict costs the ring
// far less than a timeout. So an accusation counts only soon after the daemon has returned from the previous one.
func (m *Monitor) Accused(t Time) bool {
	if m.StaysOut() || m.isAccused {
		return false
	}
	m.isAccused = true
	isQuick := t.Now-m.returnedAt < t.Timeout*3/2
	isCounted := t.Now-m.countedAt <= t.Timeout/watchParts
	if !isQuick || isCounted {
		return false
	}
	m.countedAt = m.lateAt
	return m.raise(t, byAccusation, m.weightAt(t)+1)
}

// Links records how many links the daemon has, how many of them are poor in either direction, and whether one of these
// has failed. It reports whether the daemon is unsound. One bad link is no fault of a host.
func (m *Monitor) Links(links, poor int, hasFailed bool) bool {
	m.isLossy = links > 1 && 2*poor > links
	return m.isLossy && hasFailed && !m.StaysOut()
}

// Installed records the end of a change. hasMajority says that the new ring has a majority. lostSilent says that it
// lacks a member which was silent during the change.
func (m *Monitor) Installed(t Time, hasMajority, lostSilent bool) {
	if m.raisedBefore != 0 && hasMajority && lostSilent {
		m.weight--
		m.raisedAt = m.raisedBefore
	}
	m.raisedBefore = 0
	if m.isAccused && hasMajority {
		m.isAccused = false
		m.returnedAt = t.Now
	}
}

// MaybeLeave runs after an input that has found the daemon unsound. It reports whether the daemon begins to stay out.
func (m *Monitor) MaybeLeave(t Time, o Others) bool {
	if o.Need || !o.Sound {
		return false
	}
	if m.isSlowed(t) {
		m.raise(t, byProgram, max(m.weightAt(t), limit))
	}
	if m.isLossy { // loss counts only here, because it is not this daemon's fault if the others are lossy too
		m.raise(t, byLoss, max(m.weightAt(t), limit))
	}
	m.raisedBefore = 0
	m.isAccused = false
	m.soundAt = t.Now
	m.watchAt = t.Now + t.Timeout/watchParts
	return true
}

// Deadline is when Watch must be called; zero: never.
func (m *Monitor) Deadline() time.Duration { return m.watchAt }

// Return is the reason why a daemon returns to the ring.
type Return uint8

const (
	// NoReturn: the daemon still stays out.
	NoReturn Return = iota
	// Steady: its score has decayed.
	Steady
	// Needed: the others need it, or staying out is of no use. It forgets its score.
	Needed
)

// Watch decides whether a daemon that stays out returns. isAccusable says whether roll calls may still accuse the
// daemon. If they may not, accusations are no reason to stay out.
func (m *Monitor) Watch(t Time, o Others, isAccusable bool) Return {
	hasStalled := t.Now-m.watchAt > t.Timeout
	m.watchAt = t.Now + t.Timeout/watchParts
	if hasStalled {
		return NoReturn // the packets that have waited meanwhile come first
	}
	if o.Sound {
		m.soundAt = t.Now
	}
	hasDecayed := !m.isLossy && !t.within(CalmTime<<(m.weight-limit), max(m.lateAt, m.raisedAt, m.slowedAt))
	isSpared := m.cause == byAccusation && !isAccusable
	allStarve := t.Now-m.soundAt > 2*CalmTime*t.Timeout // a change alone can starve the others for CalmTime
	why := Steady
	switch {
	case hasDecayed:
	case o.Need || isSpared || allStarve:
		why = Needed
		m.weight = 0
	default:
		return NoReturn
	}
	m.watchAt = 0
	m.raisedAt = t.Now
	return why
}
