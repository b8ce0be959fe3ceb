// SPDX-License-Identifier: Apache-2.0

package replica

import "slices"

// A deb or rpm starts its daemon alone, so that daemon begins data with one voter. When an operator joins such daemons
// to a cluster, three rules apply:
//
//   - A daemon forgets unused data at its start, and the cluster begins with the configured voters.
//   - The lone voter of a user's data gives seats to the other configured voters.
//   - Its data never replaces unrelated data of users: see precedence.go, and isContested for older releases.

// isOutgrown reports whether the replica can forget its log in favor of the configured voters. The log must be unused.
// Each other voter of the log must be a configured one, because it may have updates: new data begins only with it.
func (m *Machine) isOutgrown() bool {
	voters := m.voters().Voters
	named := func(v Voter, name string) bool { return v.Name == name }
	if len(m.cfg.Voters) == 0 || m.health != Sound || slices.EqualFunc(voters, m.cfg.Voters, named) {
		return false
	}
	left := func(v Voter) bool { return (v.ID == 0 || v.ID != m.cfg.ID) && !slices.Contains(m.cfg.Voters, v.Name) }
	return !slices.ContainsFunc(voters, left) && m.isUnused()
}

// SetVoters replaces Config.Voters, after a reload of the file.
func (m *Machine) SetVoters(names []string, fx *Effects) {
	m.cfg.Voters = slices.Compact(slices.Sorted(slices.Values(names)))
	m.maybeOfferSeats(fx)
}

// isFirstAlone reports whether data has begun with this list, and the list has one voter.
func (l List) isFirstAlone() bool { return l.Since == 1 && len(l.Voters) == 1 }

// isFirstSingle reports whether data has begun with this list of one voter, alone or beside other daemons. Beside
// others, its second entry repeats the list: see Machine.begin.
func (l List) isFirstSingle() bool { return l.Since > 0 && l.Since <= 2 && len(l.Voters) == 1 }

// isStray reports whether a daemon has begun the data alone, and the file names other voters.
func (m *Machine) isStray() bool {
	list := m.voters()
	if !list.isFirstAlone() || len(m.cfg.Voters) == 0 {
		return false
	}
	return !slices.Equal(m.cfg.Voters, []string{list.Voters[0].Name})
}

// maybeOfferSeats adds the configured voters to data that has begun with this daemon alone. Their seats are vacant, so
// the majority stays the same until they claim them. It waits until all of them hold the log: two voters would
// tolerate no failure.
func (m *Machine) maybeOfferSeats(fx *Effects) {
	now := m.voters()
	if m.state != StateStarted || !now.isFirstSingle() || m.claimed == now.Since || len(m.cfg.Voters) < 2 {
		return
	}
	if !now.Voters[0].names(m.voter(m.cfg.Me)) || !slices.Contains(m.cfg.Voters, m.cfg.Me) {
		return
	}
	var next []Voter
	for _, name := range m.cfg.Voters {
		switch {
		case !m.holds(m.voter(name)):
			return
		case name == m.cfg.Me:
			next = append(next, now.Voters[0])
		default:
			next = append(next, Voter{name, vacant})
		}
	}
	if m.propose(next, fx) == nil {
		m.claimed = now.Since
	}
}

// wasOffered reports whether a daemon has its seat from maybeOfferSeats, as far as the log still shows that.
func (m *Machine) wasOffered(name string) bool {
	i := slices.IndexFunc(m.lists, func(l List) bool { return !l.isFirstSingle() })
	return i > 0 && slices.Contains(m.lists[i].Voters, Voter{name, vacant})
}

// isContested reports whether the log of a lone voter would replace updates of other data. That data may have
// the same voter, which has lost its log. An operator's choice is never contested. Replicas of older releases lack
// this rule, and all members must choose alike.
func (m *Machine) isContested(e *logSummary) bool {
	if !m.checks || len(e.list.Voters) != 1 || e.family().IsRecovered() {
		return false
	}
	return slices.ContainsFunc(m.states, func(s stateOf) bool {
		return s.votes && !s.blank && s.family() != e.family()
	})
}

// Lone returns the members with updates that they have taken as the only voter, sorted. It is empty unless the replica
// waits, and all other members are blank or have a copy of such data.
func (m *Machine) Lone() (names []string) {
	if !m.isOpenToCommands() {
		return nil
	}
	owns := func(s stateOf) bool {
		hasOneVoter := len(s.list.Voters) == 1 && s.id != 0 && s.list.Voters[0].ID == s.id
		isOutdated := slices.ContainsFunc(m.states, func(o stateOf) bool {
			return hasOneVoter && o.family() == s.family() && o.outdates(&s.logSummary)
		})
		return s.health != Damaged && !s.Aside && hasOneVoter && !isOutdated
	}
	for _, s := range m.states {
		switch {
		case s.blank:
		case owns(s):
			names = append(names, s.name)
		case !slices.ContainsFunc(m.states, func(o stateOf) bool { return owns(o) && o.family() == s.family() }):
			return nil
		}
	}
	slices.Sort(names)
	return names
}

// Unconnected returns the configured voters that are not in the present configuration.
func (m *Machine) Unconnected() []string { return m.absentOf(m.cfg.Voters) }
