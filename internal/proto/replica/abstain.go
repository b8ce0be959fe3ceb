// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"slices"
	"strings"
)

// A replica abstains from the chosen log in two cases. It then neither votes nor serves data, and the others continue.
//
//   - Its own data is set aside: see precedence.go.
//   - It has Config.Join and no data, and none of its configured peers is a member. Another cluster may have found it
//     at a reused address.
//
// It drops the updates of the configuration, so it needs a new one when the reason ends.

// Peers says whether the configuration has a configured peer of this daemon.
type Peers uint8

// The values of Peers.
const (
	PeersAbsent  Peers = iota // no configured peer is a member
	PeersPresent              // one is
	NoPeers                   // the daemon has none but itself
)

// SetPeers tells a replica with Config.Join about its peers. The owner calls it before HandleConfiguration, and when
// the answer may have changed.
func (m *Machine) SetPeers(p Peers, fx *Effects) {
	m.peers = p
	if m.AwaitsPeer() && !m.mustAbstain() {
		fx.Reform = true
	}
}

// lacksPeer reports whether the replica is empty, and has no reason to trust the present configuration.
func (m *Machine) lacksPeer() bool { return m.cfg.Join && !m.votes && m.peers != PeersPresent }

// mustAbstain reports whether the replica must not take the chosen log.
func (m *Machine) mustAbstain() bool {
	switch {
	case m.family == m.accepted:
		return false
	case m.aside: // an old copy may have been set aside, and now meet the voters that its data has gained since
		return m.family != m.logSummary().family() || m.best.list.isFirstSingle()
	}
	// A first member often has no peers. After the loss of its disk, only its seat can identify its cluster.
	isFirstMember := m.peers == NoPeers && m.best.list.hasName(m.cfg.Me)
	return m.lacksPeer() && !isFirstMember
}

// abstain lets the replica wait for the rest of the configuration.
func (m *Machine) abstain() {
	m.abstains = true
	m.boundTo = 0
	m.waiting = log{}
	m.transition(StateWaiting)
}

// isOpenToCommands reports whether all members wait, so that an operator can choose their data.
func (m *Machine) isOpenToCommands() bool { return m.state == StateWaiting && !m.abstains }

// mayAbstain reports whether a member has a reason to abstain, and does not hold the log.
func (m *Machine) mayAbstain(name string) bool {
	lacksPeer := slices.ContainsFunc(m.states, func(s stateOf) bool { return s.name == name && s.lacksPeer })
	return (lacksPeer || slices.Contains(m.setAside, name)) && !m.holds(m.voter(name))
}

// AwaitsPeer reports whether the members have chosen a log, which this replica refuses for lack of a configured peer.
func (m *Machine) AwaitsPeer() bool { return m.state == StateWaiting && m.abstains && !m.aside }

// Joins returns Config.Join.
func (m *Machine) Joins() bool { return m.cfg.Join }

// IsAside reports whether the data of this replica is set aside.
func (m *Machine) IsAside() bool { return m.aside }

// Aside returns the members whose data is set aside, sorted.
func (m *Machine) Aside() []string {
	names := slices.DeleteFunc(slices.Clone(m.setAside), func(name string) bool { return m.holds(m.voter(name)) })
	if m.aside {
		names = append(names, m.cfg.Me)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ErrOthersWork is the error of Recover at a daemon whose data is set aside, unless the operator chooses the cluster's.
var ErrOthersWork = errors.New("the other daemons have a quorum, so only their data can be chosen; to keep entries " +
	"of this daemon, export them first, and import them afterwards")

// giveUp lets a replica that abstains take the chosen log, which the daemon from must have.
func (m *Machine) giveUp(from string, fx *Effects) error {
	s := m.stateOf(from)
	switch {
	case m.aside && m.family == m.logSummary().family(): // older daemons have chosen it, and take no command now
		return ErrOldMember
	case s == nil || s.family() != m.family:
		return ErrOthersWork
	}
	m.accepted = m.family
	fx.Reform = true
	return nil
}

// asideText tells the operator of a daemon whose data is set aside what to do.
func (m *Machine) asideText() string {
	const keeps = "this daemon keeps data from the time when it was the only voter, and does not serve it, because "
	const save = "Save it with evensong data export --all --stale. "
	if !m.abstains || m.family == m.logSummary().family() {
		return keeps + "it has met a cluster with other data. " + save + "To take the cluster's data, connect this " +
			"daemon to its voters. Only if this data should continue apart from theirs: evensong data recover --from " +
			m.cfg.Me + " --yes"
	}
	i := slices.IndexFunc(m.states, func(s stateOf) bool { return s.votes && s.family() == m.family })
	if i < 0 {
		return keeps + "the cluster has other data. " + save
	}
	return keeps + "the voters " + strings.Join(m.best.list.Counting(), ", ") + " have other data. " + save +
		"To take their data, run at this daemon: evensong data recover --from " + m.states[i].name + " --yes"
}
