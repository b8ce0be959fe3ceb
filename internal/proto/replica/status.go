// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/evs"
)

// VoterState is the state of a voter.
type VoterState struct {
	Name     string
	Complete bool   // it holds the data in the present configuration, votes, and can write
	Disk     string // "is full", "fails" or "is slow"; empty: the disk works
	Vacant   bool   // it does not count for the majority until it connects, as after a recovery
}

// VoterStates lists the voters by name. Before the data begins, they are the configured ones. So they are while
// the data of lone daemons waits for a choice.
func (m *Machine) VoterStates() []VoterState {
	var out []VoterState
	l := m.knownVoters()
	if len(m.Lone()) > 0 {
		l = m.configured()
	}
	if m.state == StateCopying {
		l = m.best.List
	}
	for _, v := range l.Voters {
		complete := !m.state.isEnded() && m.holders.has(v) && !m.isAboutToVacate(v) && m.canWrite(v)
		out = append(out, VoterState{v.Name, complete, diskErrorTexts[m.diskErrorOf(v.Name)], v.ID == vacant})
	}
	return out
}

// knownVoters returns the voters that an operator must start. While an empty replica waits, these are the voters of the
// newest copy, whatever its configuration lists.
func (m *Machine) knownVoters() List {
	if !m.votes && m.isOpenToCommands() && !m.AllBlank() {
		if newest := m.decision.Newest; newest != nil && !newest.Aside {
			return newest.List
		}
	}
	return m.voters()
}

// Voting returns the names of the voters, except for vacant seats.
func (m *Machine) Voting() []string { return m.voters().Counting() }

// Quorum returns the number of voters of the log that the members have chosen; zero: they have no quorum. isKnown is
// false until they have compared their states.
func (m *Machine) Quorum() (voters int, isKnown bool) {
	l := m.voters()
	if m.state == StateCopying {
		l = m.best.List
	}
	if m.state.isDecided() && l.Majority(func(v Voter) bool { return slices.Contains(m.members, v.Name) }) {
		return l.Count(), true
	}
	return 0, m.state.isDecided() || m.state == StateWaiting
}

// LastTerm returns the last ring whose log this replica has adopted.
func (m *Machine) LastTerm() evs.RingID { return m.lastTerm }

// Absent returns the names of the voters that are not in the present configuration, except for vacant seats.
func (m *Machine) Absent() (names []string) {
	for _, v := range m.knownVoters().Voters {
		if v.ID != vacant && !slices.Contains(m.members, v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// Undecided reports that the members of the present configuration cannot choose a log, though all have sent their
// state. WhyWaiting has the reason.
func (m *Machine) Undecided() bool { return m.state == StateWaiting }

// Unsound returns the names of the members whose health was h when the configuration began.
func (m *Machine) Unsound(h Health) []string { return m.decision.Unhealthy(h) }

// Needed reports that other voters of this configuration still copy the data or claim their seats, and would lose
// the data without this replica.
func (m *Machine) Needed() bool {
	if !m.state.isDecided() || !m.votes {
		return false
	}
	l := m.voters()
	copies := func(v Voter) bool {
		isOtherMember := v.Name != m.cfg.Me && slices.Contains(m.members, v.Name)
		lacksVote := !m.holders.has(v) || m.isAboutToVacate(v)
		return isOtherMember && lacksVote && !m.isAbstaining(v.Name)
	}
	staysVoting := func(v Voter) bool { return v.Name != m.cfg.Me && m.holders.has(v) && !m.isAboutToVacate(v) }
	return (slices.ContainsFunc(l.Voters, copies) || m.awaitsThirdVoter()) && !m.deciders().Majority(staysVoting)
}

// Complete reports whether updates commit, and this replica has stored the whole log. A voter must also have its seat.
// Then the data survives the loss of another voter, if a majority remains. VoterStates also considers whether this
// voter can write further updates.
func (m *Machine) Complete() bool {
	hasLog := m.state == StateStarted && m.holders.has(m.voter(m.cfg.Me))
	return hasLog && m.Agreed() && !slices.ContainsFunc(m.voters().Voters, m.awaitsClaim)
}

// SeesData reports whether a member of the present configuration has data, or has lost it to damage.
func (m *Machine) SeesData() bool {
	return m.votes || slices.ContainsFunc(m.states, func(s logSummary) bool { return s.HasLog || !s.Blank })
}

// Agreed reports whether the present list of voters is committed.
func (m *Machine) Agreed() bool { return m.voters().Since <= m.committed }

// Transfers returns the copies that members make.
func (m *Machine) Transfers() (list []Transfer) {
	for _, t := range m.Donor.transfers {
		if slices.Contains(m.members, t.Name) {
			list = append(list, t.Transfer)
		}
	}
	return list
}
