// SPDX-License-Identifier: Apache-2.0

package replica

import "math"

// A daemon's stored ring number is a promise to join no lower term. It can exceed the term of the daemon's log, because
// another member may have adopted the log of a later ring first. That log would win over the commits of a lower term.
//
// So a daemon that has lost its number jumps to a much higher one. That can still be too low after another daemon's
// jump. So it also reports its log as Doubtful until it has adopted a later term, whose quorum knew the lost number.

// RingNumbers are the numbers that a daemon stores beside its log. The owner must store Jump first.
type RingNumbers struct {
	Highest uint64 // the highest ring that the daemon has joined; zero if it is lost
	Jump    uint64 // the replacement for the last lost number; zero: none was lost
}

// UnknownJump says that a number was lost, and that the daemon must jump when it next reads its log.
const UnknownJump = math.MaxUint64

// Repaired returns the numbers with which a daemon starts. lastTerm is that of its log. Without a log it is zero, and
// any number will do, because the incarnation distinguishes the rings of this daemon from its earlier ones.
func (n RingNumbers) Repaired(lastTerm uint64, unixSeconds int64) RingNumbers {
	switch {
	case n.Jump == UnknownJump:
		n.Jump = replaceRingNumber(max(lastTerm, n.Highest), unixSeconds)
	case n.Highest < max(lastTerm, n.Jump):
		n.Jump = replaceRingNumber(max(lastTerm, n.Jump), unixSeconds)
	}
	n.Highest = max(n.Highest, n.Jump)
	return n
}

// Distrusted returns the numbers of a daemon whose files are copies. It may have joined later rings, so it must jump.
func (n RingNumbers) Distrusted() RingNumbers {
	if n.Jump == UnknownJump {
		return n
	}
	return RingNumbers{Highest: max(n.Highest, n.Jump), Jump: UnknownJump}
}

// replaceRingNumber returns the target of a jump. The margin covers the rings after the last known one. The clock also
// covers another daemon's jump, unless that was recent.
func replaceRingNumber(known uint64, unixSeconds int64) uint64 {
	return max(known+lostRings, uint64(min(max(unixSeconds-ringClockStart, 0), maxRingClock)))
}

const (
	// lostRings is how many rings a daemon may have joined since it last adopted a log.
	lostRings = 1 << 16
	// ringClockStart is the beginning of 2026. It keeps a jump small enough for the 32 bits of a view's ID (GRP-3).
	ringClockStart = 1_767_225_600
	// maxRingClock keeps a jump within a view ID's 32 bits if the clock is far ahead. The bound lasts until 2060.
	maxRingClock = 1 << 30
)

// reportedHealth includes the doubt after a jump. A lost number leaves the log whole, so it causes no report of a loss.
func (m *Machine) reportedHealth() Health {
	if m.votes && m.cfg.RingJump != 0 && m.lastTerm.Seq <= m.cfg.RingJump {
		return max(m.health, Doubtful)
	}
	return m.health
}
