// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// All replicas of a configuration have the same states, and choose the same log from them.
//
// Without a damaged disk, the greatest log has all committed entries. A disk that has lost entries unnoticed can let a
// majority go on without them. Then two logs conflict. The replicas continue the log that a majority of the voters
// agrees with, and begin a new epoch, so that programs open their copies again. Both epochs are one family: a
// voter counts for both, because a configuration can end when only some replicas have the new epoch.

// compare orders extents of one family. The newest term decides, then the length.
func (e *logSummary) compare(f *logSummary) int {
	return cmp.Or(e.lastTerm.Compare(f.lastTerm), cmp.Compare(e.length, f.length))
}

// decide chooses the data that goes on, and reports whether there is any.
//
// Beside an older release, all members must choose as it does: the newest data for which a majority of its voters is
// connected. Newer data without its voters does not block older data, unless an operator has chosen it.
func (m *Machine) decide(fx *Effects) bool {
	if m.recovery {
		return m.decideByPrecedence(fx)
	}
	for _, logs := range slices.Backward(m.families()) {
		best := choose(logs)
		if best != nil && !m.isContested(best) {
			m.join(best, logs, fx)
			return true
		}
		if logs[0].family().IsRecovered() {
			break
		}
	}
	return false
}

// families groups the states that have a log, from the oldest family to the newest. In each, the greatest log is first.
func (m *Machine) families() (families [][]*stateOf) {
	var logs []*stateOf
	oldest := map[update.Epoch]update.Epoch{} // the family of each epoch; a replica without its lineage knows only the epoch
	for i := range m.states {
		s := &m.states[i]
		if s.votes {
			logs = append(logs, s)
			oldest[s.epoch] = min(cmp.Or(oldest[s.epoch], s.family()), s.family())
		}
	}
	for _, s := range logs {
		s.lineage.family = oldest[s.epoch]
	}
	slices.SortStableFunc(logs, func(a, b *stateOf) int {
		return cmp.Or(cmp.Compare(a.family(), b.family()), b.compare(&a.logSummary), cmp.Compare(a.lineage.from, b.lineage.from))
	})
	for i, s := range logs {
		if i == 0 || s.family() != logs[i-1].family() {
			families = append(families, nil)
		}
		families[len(families)-1] = append(families[len(families)-1], s)
	}
	return families
}

// choose returns the greatest log of a family that has a quorum; nil: there is none. It skips a log only if that log
// lacks committed entries. A damaged log can lack any entry, whatever term it names.
func choose(logs []*stateOf) *logSummary {
	for _, s := range logs {
		if s.health == Damaged || s.isOutdatedAmong(logs) {
			continue
		}
		if s.hasQuorum(logs) {
			return &s.logSummary
		}
		if !slices.ContainsFunc(logs, func(o *stateOf) bool { return o.conflicts(&s.logSummary) }) {
			break
		}
	}
	return nil
}

// hasQuorum reports whether a majority of the voters of e is connected, with logs that do not conflict with it.
//
// A doubtful voter may have lost an update that only absent voters have. So it counts only if no voter is absent.
// That includes a voter whose removal may not have committed. If the doubtful voter has the removal in the same term as
// e, both remaining voters have it, and no later term can lack it.
func (e *logSummary) hasQuorum(logs []*stateOf) bool {
	logOf := func(v Voter) *stateOf {
		i := slices.IndexFunc(logs, func(s *stateOf) bool { return s.health != Damaged && v.is(Voter{s.name, s.id}) })
		if i < 0 {
			return nil
		}
		return logs[i]
	}
	isAbsent := func(v Voter) bool { return v.ID != vacant && logOf(v) == nil }
	return e.list.majority(func(v Voter) bool {
		s := logOf(v)
		if s == nil {
			return false
		}
		removed := s.lastTerm == e.lastTerm && s.length >= e.list.Since
		absent := slices.ContainsFunc(e.list.Voters, isAbsent) || !removed && slices.ContainsFunc(e.previous.Voters, isAbsent)
		return (s.health == Sound || !absent) && !s.divergesFrom(e)
	})
}

// join continues the best log of a family, in a new epoch if programs may have seen other entries.
func (m *Machine) join(best *logSummary, logs []*stateOf, fx *Effects) {
	newEpoch, epoch := false, update.Epoch(m.clock(best.list))
	for _, s := range logs {
		conflicts := s.divergesFrom(best)
		if conflicts {
			fx.Diverged = append(fx.Diverged, s.name)
		}
		// A newer epoch is one that no majority has stored.
		newEpoch = newEpoch || s.epoch > best.epoch || s.epoch == best.epoch && conflicts
		epoch = max(epoch, s.epochAfter())
	}
	if !newEpoch {
		m.open(*best, best.epoch, best.family())
		return
	}
	epoch = bootstrapEpoch(epoch) | best.epoch&1 // older releases read the last bit: see update.Epoch.IsRecovered
	m.open(*best, epoch, best.family(), appendBegin(nil, epoch, best.list))
}

// begin begins a new family with the log of from, which may be empty.
func (m *Machine) begin(from logSummary, epoch update.Epoch, list List) {
	first := [][]byte{appendBegin(nil, epoch, list)}
	singleAmongOthers := len(list.Voters) == 1 && len(m.members) > 1
	if m.recovery && from.length == 0 && singleAmongOthers {
		// The repeated list tells this data from stray data, also in a snapshot.
		first = append(first, List{1, list.Voters}.Append([]byte{byte(kindList)}))
	}
	if m.checks && from.length == 0 {
		first = append(first, firstUpdate(m.rulesFor(list)))
	}
	from.list = list
	m.waitForEarlierData(from, epoch)
	m.open(from, epoch, epoch, first...)
}

// rulesFor returns the rules of empty data that begins with these voters.
func (m *Machine) rulesFor(list List) uint64 {
	if m.checks && !m.level1 && list.count() < len(list.Voters) {
		return 2 // as older releases do, because an absent voter may lack newer rules
	}
	return m.rules
}

// NewRules returns the rules of empty data that has begun in the present configuration.
func (m *Machine) NewRules() uint64 { return m.rulesFor(m.best.list) }

// open makes the choice of a log final. The term continues it with the first entries, the one that names the
// term, and the updates of this configuration. With first entries, an epoch begins, and locks must wait.
func (m *Machine) open(best logSummary, epoch, family update.Epoch, first ...[]byte) {
	m.transition(StateCopying)
	m.best, m.nextEpoch, m.family = best, epoch, family
	begins := len(first) > 0
	if m.checks {
		first = append(first, appendTerm(nil, m.clock(best.list), family, m.ring))
	}
	if begins {
		m.begun = epoch
		m.isPartial = m.mayMissHolder(best, epoch)
	}
	followsOtherData := begins && !m.isFirstData(best, epoch)
	if m.dated && followsOtherData {
		first = append(first, data.AppendLockWait([]byte{byte(kindUpdate)}))
	}
	next := newLog(best.length)
	for _, e := range first {
		next.append(e)
	}
	for e := range m.waiting.from(0) {
		next.append(e)
	}
	m.waiting = next
}

// isFirstData reports whether no data can have existed before an epoch that begins with this log.
func (m *Machine) isFirstData(best logSummary, epoch update.Epoch) bool {
	hasRunBefore := func(s stateOf) bool { return !s.newCluster }
	return best.length == 0 && !epoch.IsRecovered() && !slices.ContainsFunc(m.states, hasRunBefore)
}

// clock returns the median of the wall clocks of the connected voters. Among three, one wrong clock is harmless.
func (m *Machine) clock(list List) uint64 {
	var clocks []uint64
	for i := range m.states {
		s := &m.states[i]
		if slices.ContainsFunc(list.Voters, Voter{s.name, s.id}.is) {
			clocks = append(clocks, s.clock)
		}
	}
	if len(clocks) == 0 {
		return 0
	}
	slices.Sort(clocks)
	return clocks[len(clocks)/2]
}
