// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// countFailure handles a failed attempt with the members c. When failures repeat, the next attempt must differ
// (recovery.md, step 7): it gets more time, or lacks a link. suspect is the neighbor on that link; nil: unknown.
func (m *Machine) countFailure(now time.Duration, c peers.Set, suspect *peers.Row, fx *Effects) {
	isRepeat := !m.lastFailed.Empty() // a single hang or lost token explains the first failure of a change
	if c != m.lastFailed {
		m.lastFailed, m.failedTimes = c, 0
	}
	minority := m.detector.HasStarvedMinority(now, c)
	mayNeedTime := m.detector.IsStarved(now) || (m.table.IsLarge() && isRepeat)
	if mayNeedTime && !minority && m.slowDown(now) {
		return
	}
	m.failedTimes++
	overloaded := minority || m.detector.IsOverloaded(now, c)
	isUnclear := suspect == nil || overloaded
	if c.Len() < 2 || m.failedTimes < vetoAfter || (isUnclear && m.failedTimes < changeAfter) {
		return
	}
	if suspect == nil {
		suspect = m.table.Neighbor(c, -1)
	}
	suspect = m.detector.SlowerThan(suspect, c)
	m.raiseBackoff(now, suspect)
	// Turbulence looks like a bad link too, so this veto stays short. The back-off limits the merges that follow.
	b := m.backoffs.Of(suspect)
	b.vetoUntil = min(b.backoffUntil, now+max(2*m.cfg.BackoffMin, m.timers.LeastVeto))
	fx.Notes = append(fx.Notes, Note{Kind: NoteSuspect, Reason: ReasonCommitTimeout, Peer: suspect.ID})
}

// failedLink returns the neighbor whose link has probably made an attempt fail, or nil.
func (m *Machine) failedLink(a *attempt) *peers.Row {
	before, next := m.table.Neighbor(a.set, -1), m.table.Neighbor(a.set, 1)
	if !m.table.IsLarge() || a.second {
		missesToken := a.sent && !a.through
		if !missesToken || a.me == 0 {
			return nil
		}
		return before
	}
	// All members before the failed link miss the second rotation. If each of them gave up a link, a large ring would
	// lose a quarter of its members. The rows show where the first rotation has stopped.
	switch {
	case next.State == packet.StateGather && next.RingSeq < a.ring.Seq && next.RowAt > m.waitFrom+m.timers.Join:
		return next
	case a.me == 0 && before.RingSeq >= a.ring.Seq:
		return before
	}
	return nil
}
