// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/data"
)

// Members can bring data of several families. With evs.FeatureDataRecovery, a family goes on if it has a majority of
// its voters, and each other family yields to it (DATA-19). Otherwise the replicas wait for more voters, or for an
// operator. The first line that fits decides between two families:
//
//  1. Unused data yields to used data, unless an operator has chosen it in place of that data.
//  2. Stray data yields to other data: see isStray.
//  3. Data that an operator has chosen replaces older data that has no majority, and has not gone on: see isDeadFor.
//  4. It yields to older data with a majority if that has all its users' updates.
//  5. Of two unused families, either yields. Of two used ones, neither does.

// dataSet is the data of one family in a configuration.
type dataSet struct {
	logs   []*stateOf  // the greatest is first
	best   *logSummary // the log to continue; nil: the family has no majority
	family data.Epoch
	used   bool // see stateOf.mayBeUsed

	dated    bool       // the states have their Protection
	resisted data.Epoch // the newest Protection.Resisted of all members
}

// clockMargin is by how much an update must precede a choice, in microseconds. It covers errors of the clocks.
const clockMargin = 2_000_000

// decideByPrecedence chooses the family that goes on, and reports whether there is one.
func (m *Machine) decideByPrecedence(fx *Effects) bool {
	sets := m.dataSets()
	m.noteResistance(sets)
	for _, heir := range heirsOf(sets) {
		if heir.best != nil {
			m.join(heir.best, heir.logs, fx)
			return true
		}
	}
	return false
}

// noteResistance records each choice to which used data does not yield. That data then stays when its daemons stall or
// restart. A damaged log resists again after each start, so it leaves no record that would stop sound logs from
// yielding.
func (m *Machine) noteResistance(sets []*dataSet) {
	for _, choice := range sets {
		resists := func(d *dataSet) bool {
			hasSoundLog := slices.ContainsFunc(d.logs, func(s *stateOf) bool { return s.health != Damaged })
			return d.used && hasSoundLog && choice.supersedes(d) && !d.yieldsTo(choice)
		}
		if slices.ContainsFunc(sets, resists) {
			m.resisted = max(m.resisted, choice.family)
		}
	}
}

// newestResisted returns the greatest Protection.Resisted of the members.
func (m *Machine) newestResisted() (newest data.Epoch) {
	for i := range m.states {
		newest = max(newest, m.states[i].Resisted)
	}
	return newest
}

// isBound reports whether a member has delivered an operator's choice, and has not adopted the chosen log yet. It has
// given up its own log, and counts for the chosen data with an empty one. So the choice outlasts a membership change
// during the copies.
func (s *stateOf) isBound() bool { return s.boundTo != 0 }

// lacksChosenData reports whether a member is bound to data that no member has.
func (m *Machine) lacksChosenData() bool {
	return slices.ContainsFunc(m.states, func(s stateOf) bool {
		return s.isBound() && !slices.ContainsFunc(m.states, func(o stateOf) bool { return o.family() == s.boundTo })
	})
}

// mayBeUsed reports whether a log has an update of a user, or may have lost one to damage.
func (s *stateOf) mayBeUsed() bool { return s.usedThrough > 0 || s.health == Damaged }

// dataSets returns the families of the members, the newest first.
func (m *Machine) dataSets() (sets []*dataSet) {
	for _, logs := range slices.Backward(m.families()) {
		set := &dataSet{family: logs[0].family(), dated: m.dated, resisted: m.newestResisted()}
		set.logs = slices.DeleteFunc(logs, (*stateOf).isBound)
		if len(set.logs) == 0 {
			continue
		}
		for _, s := range m.states {
			if s.boundTo == set.family {
				set.logs = append(set.logs, &stateOf{s.name, logSummary{id: s.id, epoch: set.family}})
			}
		}
		set.best = choose(set.logs)
		set.used = slices.ContainsFunc(set.logs, (*stateOf).mayBeUsed)
		sets = append(sets, set)
	}
	return sets
}

// heirsOf returns the families to which all others yield, whether or not they have a majority.
func heirsOf(sets []*dataSet) (heirs []*dataSet) {
	for _, set := range sets {
		resists := func(other *dataSet) bool { return other != set && !other.yieldsTo(set) }
		if !slices.ContainsFunc(sets, resists) {
			heirs = append(heirs, set)
		}
	}
	return heirs
}

// yieldsTo reports whether d gives way to other data, provided that this has a majority.
func (d *dataSet) yieldsTo(other *dataSet) bool {
	chosen := d.supersedes(other)
	otherChosen := other.supersedes(d)
	switch {
	case !d.used && other.used && !chosen:
		return true
	case d.used && !other.used && !otherChosen:
		return false
	case d.logs[0].stray != other.logs[0].stray:
		return d.logs[0].stray
	case otherChosen:
		return d.best == nil && d.isDeadFor(other)
	case chosen:
		return d.isContainedIn(other)
	}
	return !d.used
}

// supersedes reports whether an operator has chosen d when the other data existed.
func (d *dataSet) supersedes(other *dataSet) bool {
	return d.family.IsRecovered() && d.family > other.family
}

// isDeadFor reports whether d loses only updates that an operator has given up by a choice. Each of its logs must be
// part of the chosen one, or older than the choice. Beside a released daemon, all members assume that, as it does.
func (d *dataSet) isDeadFor(choice *dataSet) bool {
	if !d.dated || !d.used {
		return true
	}
	if choice.family <= d.resisted {
		return false
	}
	mayHaveGoneOn := func(s *stateOf) bool { return !s.isContainedIn(choice) && !s.precedes(choice) }
	return !slices.ContainsFunc(d.logs, mayHaveGoneOn)
}

// precedes reports whether the last update of a user is older than a choice. If a clock of the chosen data is ahead of
// the clock of this log, the update counts as that much later.
func (s *stateOf) precedes(choice *dataSet) bool {
	var clock uint64
	for _, o := range choice.logs {
		clock = max(clock, o.clock)
	}
	chosenAt := uint64(choice.family)
	isKnown := s.UsedAt != 0 && chosenAt <= clock // a later epoch comes from a log, not from a clock
	ahead := clock - min(clock, s.clock)
	return isKnown && s.UsedAt+ahead+clockMargin < chosenAt
}

// isContainedIn reports whether other data has each update that a user has made in d.
func (d *dataSet) isContainedIn(other *dataSet) bool {
	return !slices.ContainsFunc(d.logs, func(s *stateOf) bool { return !s.isContainedIn(other) })
}

func (s *stateOf) isContainedIn(other *dataSet) bool {
	whole := &other.logs[0].logSummary
	if other.best != nil {
		whole = other.best
	}
	return s.health != Damaged && !s.hasMoreThan(whole)
}

// hasMoreThan reports whether e may have an update of a user that f lacks.
func (e *logSummary) hasMoreThan(f *logSummary) bool { return e.usedThrough > e.shared(f) }

// names returns the members with this data, sorted.
func (d *dataSet) names() (names []string) {
	for _, s := range d.logs {
		names = append(names, s.name)
	}
	slices.Sort(names)
	return names
}
