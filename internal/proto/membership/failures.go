// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// countFailure handles a failed attempt with the members c. When failures repeat, the next attempt must differ
// (recovery.md, step 7): it gets more time, or lacks a link. suspect is the neighbor on that link; nil: unknown.
func (m *Machine) countFailure(now time.Duration, c set, suspect *row, fx *Effects) {
	isRepeat := !m.lastFailed.empty() // a single hang or lost token explains the first failure of a change
	if c != m.lastFailed {
		m.lastFailed, m.failedTimes = c, 0
	}
	minority := m.hasStarvedMinority(now, c)
	mayNeedTime := m.isStarved(now) || (m.isLarge() && isRepeat)
	if mayNeedTime && !minority && m.slowDown(now) {
		return
	}
	m.failedTimes++
	overloaded := minority || m.isOverloaded(now, c)
	if c.len() < 2 || m.failedTimes < vetoAfter || (suspect == nil || overloaded) && m.failedTimes < changeAfter {
		return
	}
	if suspect == nil {
		suspect = m.neighbor(c, -1)
	}
	suspect = m.slowerThan(suspect, c)
	m.raiseBackoff(now, suspect)
	// Turbulence looks like a bad link too, so this veto stays short. The back-off limits the merges that follow.
	suspect.vetoUntil = min(suspect.backoffUntil, now+max(2*m.cfg.BackoffMin, m.timers.leastVeto))
	fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonCommitTimeout, Peer: suspect.id})
}

// slowerThan returns the daemon of c to blame in place of a suspect that answers much sooner, or else the suspect. A
// released daemon sends no echoes, so it may be the slow one. Each daemon takes that blame once in a change, so that a
// prompt link which drops only tokens is given up in the end.
func (m *Machine) slowerThan(suspect *row, c set) *row {
	tripOf := func(r *row) time.Duration {
		if r.isReleased() {
			return maxRoundTrip
		}
		return r.delay.Trip().Present()
	}
	longest := 2*tripOf(suspect) + nearRoundTrip
	for _, s := range m.order {
		if c.has(s) && !m.blamed.has(s) && tripOf(m.rows[s]) > longest {
			suspect = m.rows[s]
			longest = tripOf(suspect)
		}
	}
	m.blamed.add(suspect.slot)
	return suspect
}

// failedLink returns the neighbor whose link has probably made an attempt fail, or nil.
func (m *Machine) failedLink(a *attempt) *row {
	before, next := m.neighbor(a.set, -1), m.neighbor(a.set, 1)
	if !m.isLarge() || a.second {
		missesToken := a.sent && !a.through
		if !missesToken || a.me == 0 {
			return nil
		}
		return before
	}
	// All members before the failed link miss the second rotation. If each of them gave up a link, a large ring would
	// lose a quarter of its members. The rows show where the first rotation has stopped.
	switch {
	case next.state == packet.StateGather && next.ringSeq < a.ring.Seq && next.rowAt > m.waitFrom+m.timers.join:
		return next
	case a.me == 0 && before.ringSeq >= a.ring.Seq:
		return before
	}
	return nil
}

// neighbor returns the row before me (-1) or after me (1) in the ring order of c.
func (m *Machine) neighbor(c set, step int) *row {
	members := make([]int, 0, maxRows)
	for _, s := range m.order {
		if c.has(s) {
			members = append(members, s)
		}
	}
	i := slices.Index(members, 0)
	return m.rows[members[(i+len(members)+step)%len(members)]]
}
