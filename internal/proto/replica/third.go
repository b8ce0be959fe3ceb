// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// A third voter counts only after both other voters have written its addition.
//
// Two of the previous voters must have each change. If only one had it, and its log lost its end, the previous voters
// would see no sign of the change, and would continue without the commits of the new quorum (DATA-6). With more voters,
// each quorum of the new list already includes two of the previous one.

// addsThirdVoter reports whether this rule applies to a change. All members must support the rule, because an older
// daemon commits updates earlier, and a read would miss them.
func (m *Machine) addsThirdVoter(next, before List) bool {
	return next.AddsThird(before) && m.features.Has(evs.Level4)
}

// awaitsThirdVoter reports whether an addition still needs both other voters. If the chosen log has the addition, the
// choice decides, so that all members commit alike.
func (m *Machine) awaitsThirdVoter() bool {
	if m.Agreed() || !m.voters().AddsThird(m.previous()) {
		return false
	}
	return m.voters().Since != m.best.List.Since || m.best.AwaitsThirdVoter()
}

// deciders returns the list whose quorum commits the next entry.
func (m *Machine) deciders() List {
	if m.awaitsThirdVoter() {
		return m.previous()
	}
	return m.voters()
}

// quorumReaches returns the position up to which the newest list of voters commits, given the position of each holder.
func (m *Machine) quorumReaches(position func(holder) update.Position) update.Position {
	if m.awaitsThirdVoter() {
		both := m.majorityOf(m.previous(), position)
		if both < m.voters().Since {
			return both
		}
	}
	return m.majorityOf(m.voters(), position)
}

// reportedPrevious returns the previous list for the report of this replica. A voter without a disk cannot lose an
// addition and still vote, so that addition need not wait for the other voter.
func (m *Machine) reportedPrevious() List {
	before := m.previous()
	if !m.cfg.Durable && m.voters().AddsThird(before) && before.HasName(m.cfg.Me) {
		return List{}
	}
	return before
}

// hasSettledThirdVoter reports whether an addition has committed since a mark. The replica must write that commit to
// disk at once, or it would wait for both other voters after a restart.
func (m *Machine) hasSettledThirdVoter(mark *Mark) bool {
	now := m.voters()
	isNews := mark.committed < now.Since && now.Since <= m.committed
	return isNews && len(m.lists) > 1 && m.addsThirdVoter(now, m.lists[len(m.lists)-2])
}
