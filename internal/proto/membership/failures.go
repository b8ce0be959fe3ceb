// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// A member with a poor link takes the blame for failed attempts until its back-off reaches the step poorTurns.
const poorTurns = 2

// countFailure counts failed attempts with one membership, and gives up a link when they repeat (recovery.md, step 7:
// the next attempt must differ). suspect is the neighbor whose link has probably failed; nil: both links have worked.
func (m *Machine) countFailure(now time.Duration, c set, suspect *row, fx *Effects) {
	minority := m.hasStarvedMinority(now, c)
	overloaded := minority || m.isOverloaded(now, c)
	if !minority && now >= m.strictUntil && m.hasSilentMinority(now, c) {
		// A hang explains this failure. Loss and slow links can look the same, so the next failures count.
		m.strictUntil = now + strictTime*m.commitTimeout(c.len())
		return
	}
	if (m.isLarge() || overloaded) && !minority && m.slowDown(now) {
		return // the daemons may only need more time
	}
	if c != m.lastFailed {
		m.lastFailed, m.failedTimes = c, 0
	}
	m.failedTimes++
	if c.len() < 2 || m.failedTimes < vetoAfter || (suspect == nil || overloaded) && m.failedTimes < changeAfter {
		return
	}
	if suspect == nil {
		suspect = m.neighbor(c, -1)
	}
	suspect = m.likelierSuspect(c, suspect)
	m.raiseBackoff(now, suspect)
	// Turbulence looks like a bad link too, so this veto stays short. The back-off limits the merges that follow.
	suspect.vetoUntil = min(suspect.backoffUntil, now+max(2*m.cfg.BackoffMin, m.timers.leastVeto))
	fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonCommitTimeout, Peer: suspect.id})
}

// likelierSuspect returns a member with a poor link in place of a sound suspect, because the token was probably lost
// before it reached the neighbor. It blames each such member at most poorTurns times, so that the member cannot hide
// another fault. It keeps the suspect in a large ring, where some link seems poor most of the time.
func (m *Machine) likelierSuspect(c set, suspect *row) *row {
	if m.isLarge() || suspect.loss.IsPoor() {
		return suspect
	}
	for _, s := range m.order {
		r := m.rows[s]
		if c.has(s) && r.loss.IsPoor() && r.backoffStep < poorTurns {
			return r
		}
	}
	return suspect
}

// hasSilentMinority reports whether members of a large attempt have hung after their last Join, while the others are a
// sound majority. A daemon in its first stall cannot have said that it is starved (LIVE-13).
func (m *Machine) hasSilentMinority(now time.Duration, c set) bool {
	if !m.isLarge() || m.isStarved(now) {
		return false
	}
	// Another daemon may have missed the last Join, and so ends the attempt one interval earlier.
	limit := m.timers.gather - m.timers.join
	silent := m.others(func(r *row) bool { return r.state == packet.StateGather && now-r.rowAt > limit }).and(c)
	sound := c.minus(silent).minus(m.others(m.isStarvedPeer))
	return !silent.empty() && m.isMajority(sound)
}

// failedLink returns the neighbor whose link has probably made an attempt fail, or nil.
func (m *Machine) failedLink(a *attempt) *row {
	before, next := m.neighbor(a.set, -1), m.neighbor(a.set, 1)
	if !m.isLarge() || a.second {
		if a.heardOf || a.me == 0 {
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
	var members []int
	for _, s := range m.order {
		if c.has(s) {
			members = append(members, s)
		}
	}
	i := slices.Index(members, 0)
	return m.rows[members[(i+len(members)+step)%len(members)]]
}
