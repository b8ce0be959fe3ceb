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
//  3. Data that an operator has chosen replaces older data that has no majority.
//  4. It yields to older data with a majority if that has all its users' updates.
//  5. Of two unused families, either yields. Of two used ones, neither does.

// dataSet is the data of one family in a configuration.
type dataSet struct {
	logs   []*stateOf  // the greatest is first
	best   *logSummary // the log to continue; nil: the family has no majority
	family data.Epoch
	used   bool // see stateOf.mayBeUsed
}

// decideByPrecedence chooses the family that goes on, and reports whether there is one.
func (m *Machine) decideByPrecedence(fx *Effects) bool {
	for _, heir := range heirsOf(m.dataSets()) {
		if heir.best != nil {
			m.join(heir.best, heir.logs, fx)
			return true
		}
	}
	return false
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
		set := &dataSet{family: logs[0].family()}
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
		return d.best == nil
	case chosen:
		return d.isContainedIn(other)
	}
	return !d.used
}

// supersedes reports whether an operator has chosen d when the other data existed.
func (d *dataSet) supersedes(other *dataSet) bool {
	return d.family.IsRecovered() && d.family > other.family
}

// isContainedIn reports whether other data has each update that a user has made in d.
func (d *dataSet) isContainedIn(other *dataSet) bool {
	whole := &other.logs[0].logSummary
	if other.best != nil {
		whole = other.best
	}
	return !slices.ContainsFunc(d.logs, func(s *stateOf) bool { return s.health == Damaged || s.hasMoreThan(whole) })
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
