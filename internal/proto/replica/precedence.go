// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/update"
)

// Members can bring data of several families. With evs.FeatureDataRecovery, a family goes on if it has a majority of
// its voters, and each other family yields to it (DATA-19). Otherwise the replicas wait for more voters, or for an
// operator. The first line that fits decides between two families:
//
//  1. Unused data yields to used data, unless an operator has chosen it in place of that data.
//  2. Stray data yields to other data: see isStray. Without a file, used data does not yield to data that has only
//     ever had one voter.
//  3. Data that an operator has chosen replaces older data that has no majority, and has not gone on: see isDeadFor.
//  4. It yields to older data with a majority if that has all its users' updates.
//  5. Of two unused families, either yields. Of two used ones, neither does.
//
// If that leaves no family, used data with a quorum of several voters continues beside data that has only ever had one
// voter. The single voter's data is set aside: it stops no other data, does not continue, and does not yield.
// abstain.go describes how its replicas behave. This rule, and the exception in rule 2, need evs.Level1.

// dataSet is the data of one family in a configuration.
type dataSet struct {
	logs   []*stateOf  // the greatest is first
	best   *logSummary // the log to continue; nil: the family has no majority
	family update.Epoch
	used   bool // see stateOf.mayBeUsed

	single    bool // it has only ever had one voter, and no operator has chosen it. Needs evs.Level1
	aside     bool // it is single, and its voter has recorded that it is set aside
	lacksFile bool // a daemon with this data has no file. Needs evs.Level1

	dated    bool         // the states have their Protection
	resisted update.Epoch // the newest Protection.Resisted of all members
}

// clockMargin is by how much an update must precede a choice, in microseconds. It covers errors of the clocks.
const clockMargin = 2_000_000

// decideByPrecedence chooses the family that goes on, and reports whether there is one.
func (m *Machine) decideByPrecedence(fx *Effects) bool {
	sets := m.dataSets()
	heir := successorOf(sets)
	staysAside := func(d *dataSet) bool { return d.aside || (heir != nil && d.resists(heir)) }
	for _, set := range sets {
		m.aside = m.aside || (staysAside(set) && slices.Contains(set.names(), m.cfg.Me))
	}
	m.noteResistance(slices.DeleteFunc(sets, staysAside))
	if heir != nil {
		m.join(heir.best, heir.logs, fx)
	}
	return heir != nil
}

// successorOf returns the family that continues; nil: there is none.
func successorOf(sets []*dataSet) *dataSet {
	for _, heir := range heirsOf(sets) {
		if heir.best != nil {
			return heir
		}
	}
	for _, set := range sets {
		hasSeveralVoters := set.best != nil && set.best.list.count() > 1
		stops := func(other *dataSet) bool { return other.resists(set) && !other.single }
		if set.used && hasSeveralVoters && !slices.ContainsFunc(sets, stops) {
			return set
		}
	}
	return nil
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
func (m *Machine) newestResisted() (newest update.Epoch) {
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
		if m.level1 {
			set.describeOrigin()
		}
		sets = append(sets, set)
	}
	return sets
}

// describeOrigin sets the fields that need evs.Level1.
func (d *dataSet) describeOrigin() {
	hasGrown := func(s *stateOf) bool { return !s.list.isFirstSingle() }
	isAsideAtVoter := func(s *stateOf) bool { return s.Aside && s.list.hasName(s.name) }
	d.single = !d.family.IsRecovered() && !slices.ContainsFunc(d.logs, hasGrown)
	d.aside = d.single && slices.ContainsFunc(d.logs, isAsideAtVoter)
	d.lacksFile = slices.ContainsFunc(d.logs, func(s *stateOf) bool { return !s.hasFile })
}

// heirsOf returns the families to which all others yield, whether or not they have a majority. Data that is set aside
// takes no part.
func heirsOf(sets []*dataSet) (heirs []*dataSet) {
	for _, set := range sets {
		stops := func(other *dataSet) bool { return other.resists(set) && !other.aside }
		if !set.aside && !slices.ContainsFunc(sets, stops) {
			heirs = append(heirs, set)
		}
	}
	return heirs
}

// resists reports whether d is another family, and does not yield to other.
func (d *dataSet) resists(other *dataSet) bool { return d != other && !d.yieldsTo(other) }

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
		return d.logs[0].stray && !d.rivals(other)
	case otherChosen:
		return d.best == nil && d.isDeadFor(other)
	case chosen:
		return d.isContainedIn(other)
	}
	return !d.used
}

// rivals reports whether stray data has as much right as the other data. Without a file, members restart with new
// lists one after the other. So the stray data may be that of the cluster, and the other that of a newcomer.
func (d *dataSet) rivals(other *dataSet) bool {
	return d.used && other.single && (d.lacksFile || other.lacksFile)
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
