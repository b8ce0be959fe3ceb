// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"strings"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
)

// A daemon with an old state directory can be a quorum of its old list of voters, and begin later terms than the
// cluster. So terms cannot decide between logs with different lists. A log is outdated if it lacks a change of the
// voters that another log of its family has committed. An outdated log never continues (DATA-28). The states have the
// necessary position only with evs.Level2.

// lastChange returns the position after the last committed change of the voters; zero: there is none. An entry that
// begins an epoch repeats the list. It counts as a change only if a snapshot hides the list before it.
func (m *Machine) lastChange() update.Position {
	for i, l := range slices.Backward(m.lists) {
		isRepeated := i > 0 && slices.Equal(l.Voters, m.lists[i-1].Voters)
		isFirst := l.Since == 1 || l.isFirstSingle()
		if l.Since <= m.committed && !isRepeated && !isFirst {
			return l.Since
		}
	}
	return 0
}

// outdates reports whether e has committed a change of the voters that f lacks. Both are logs of one family. If they
// conflict, and their lineages do not reach back to the fork, each change that is not known to be in f counts.
func (e *logSummary) outdates(f *logSummary) bool {
	lacksEntries := f.list.Since < e.changed || e.conflicts(f)
	if e.changed == 0 || !lacksEntries || e.changed <= e.shared(f) {
		return false
	}
	beginsEpoch := slices.ContainsFunc(e.lineage.origins, func(o origin) bool { return o.position+1 == e.changed })
	mayBeNoChange := beginsEpoch || e.changed == f.changed
	return !mayBeNoChange || !slices.Equal(e.list.Voters, f.list.Voters)
}

// divergesFrom is conflicts, but also true for an outdated log with a later term than f. Such a log has continued
// without the change, which the lineages cannot show if the fork is too old.
func (e *logSummary) divergesFrom(f *logSummary) bool {
	isLater := e.health != Damaged && e.lastTerm.Compare(f.lastTerm) > 0
	return e.conflicts(f) || (isLater && f.outdates(e))
}

// isOutdatedAmong reports whether one of the logs outdates e.
func (e *logSummary) isOutdatedAmong(logs []*stateOf) bool {
	return slices.ContainsFunc(logs, func(s *stateOf) bool { return s.outdates(e) })
}

// outdatedText says what to do if the replicas wait although an outdated log has a quorum. Otherwise it is empty.
func (m *Machine) outdatedText() advice.Text {
	families := m.families()
	if len(families) != 1 {
		return advice.Text{}
	}
	logs := families[0]
	var refused []string
	var current *stateOf
	for _, s := range slices.Backward(logs) {
		if !s.isOutdatedAmong(logs) {
			current = s
		} else if s.hasQuorum(logs) {
			refused = append(refused, s.name)
		}
	}
	if current == nil {
		return advice.Textf("two parts of the cluster seem to have changed the voters independently, as after a "+
			"restored state directory (%s). No data is replaced. Save each part with %s. Then stop the daemons with "+
			"the wrong directory, or choose a copy: %s DAEMON",
			strings.Join(m.differentLists(), "; "), advice.ExportStale, advice.RecoverFrom)
	}
	if len(refused) == 0 {
		return advice.Text{}
	}
	slices.Sort(refused)
	remedy := "restart that daemon with its newest directory"
	absent := m.absentOf(current.list.Counting())
	if len(absent) > 0 {
		remedy += ", or start " + strings.Join(absent, ", ")
	}
	return advice.Textf("the data of %s is from before a change of the voters, as after a restored state directory, "+
		"and the newer data has no quorum. Save the older data with %s. Then %s. "+
		"Only if that is impossible, choose the newer data: %s %s",
		strings.Join(refused, ", "), advice.ExportStale, remedy, advice.RecoverFrom, current.name)
}
