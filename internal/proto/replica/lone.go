// SPDX-License-Identifier: Apache-2.0

package replica

import "slices"

// A deb or rpm starts its daemon alone, so that daemon begins data with one voter. When an operator joins such daemons
// to a cluster, three rules apply:
//
//   - A daemon forgets unused data at its start, and the cluster begins with the configured voters.
//   - The lone voter of a user's data gives seats to the other configured voters.
//   - Its data never replaces unrelated data of users: see package choice.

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

// isStray reports whether a daemon has begun the data alone, and the file names other voters.
func (m *Machine) isStray() bool {
	list := m.voters()
	if !list.IsFirstAlone() || len(m.cfg.Voters) == 0 {
		return false
	}
	return !slices.Equal(m.cfg.Voters, []string{list.Voters[0].Name})
}

// maybeOfferSeats adds the configured voters to data that has begun with this daemon alone. Their seats are vacant, so
// the majority stays the same until they claim them. It waits until all of them hold the log: two voters would
// tolerate no failure.
func (m *Machine) maybeOfferSeats(fx *Effects) {
	now := m.voters()
	if m.state != StateStarted || !now.IsFirstSingle() || m.claimed == now.Since || len(m.cfg.Voters) < 2 {
		return
	}
	if !now.Voters[0].Names(m.voter(m.cfg.Me)) || !slices.Contains(m.cfg.Voters, m.cfg.Me) {
		return
	}
	var next []Voter
	for _, name := range m.cfg.Voters {
		switch {
		case !m.holders.has(m.voter(name)):
			return
		case name == m.cfg.Me:
			next = append(next, now.Voters[0])
		default:
			next = append(next, Voter{Name: name, ID: vacant})
		}
	}
	if m.propose(next, fx) == nil {
		m.claimed = now.Since
	}
}

// wasOffered reports whether a daemon has its seat from maybeOfferSeats, as far as the log still shows that.
func (m *Machine) wasOffered(name string) bool {
	i := slices.IndexFunc(m.lists, func(l List) bool { return !l.IsFirstSingle() })
	return i > 0 && slices.Contains(m.lists[i].Voters, Voter{Name: name, ID: vacant})
}

// Lone returns the members with updates that they have taken as the only voter, sorted. It is empty unless the replica
// waits, and all other members are blank or have a copy of such data.
func (m *Machine) Lone() []string {
	if !m.isOpenToCommands() {
		return nil
	}
	return m.decision.Singles
}
