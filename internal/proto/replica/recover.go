// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"hash/crc32"
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// When a majority of the voters has lost its durable state, or is gone forever, no replica can know which updates were
// committed. An operator then chooses a replica. New data begins with its log, and with the configured voters that are
// connected. With Config.Join, the voters of that log take their place. Absent voters get vacant seats.
// If all are absent, the chosen replica becomes the only voter.
//
// Absent daemons may come back with the old data, even with a majority of its voters. So the epoch of the new data says
// that an operator has chosen it. Package choice decides between the two.

// Errors of Recover.
var (
	ErrComparing = errors.New("the daemons have not compared their data yet; try again in a moment")
	ErrCommits   = errors.New("a quorum has the data; there is nothing to recover")
	ErrNoCopy    = errors.New("this daemon has no copy of the data; choose another one")
	ErrNoSeat    = advice.Errorf("none of the configured voters is connected; start one of them, even without data, "+
		"or change %s", advice.Voters)
)

// Recover proposes that new data begins with the log of a daemon, or without updates if from is empty. clock is the
// wall clock in microseconds. The replicas refuse that if a majority of the voters has the data. At a replica that
// abstains, Recover only ends the abstention, provided that from has the chosen log.
func (m *Machine) Recover(from string, clock uint64, fx *Effects) error {
	switch {
	case m.state.isDecided():
		return ErrCommits
	case m.state != StateWaiting:
		return ErrComparing
	case from != "" && !slices.Contains(m.members, from):
		return ErrAway
	case from != "" && m.states.withLog(from) == nil:
		return ErrNoCopy
	case m.abstains:
		return m.acceptFrom(from, fx)
	case m.aside && m.seesOtherData(): // its list of voters is not that of the cluster
		return ErrAside
	}
	here := false
	var list List
	for _, voter := range m.recoveryVoters(from) {
		v := Voter{Name: voter, ID: vacant}
		if slices.Contains(m.members, voter) {
			v, here = m.voter(voter), true
		}
		list.Voters = append(list.Voters, v)
	}
	if !here && from == "" {
		return ErrNoSeat
	}
	if !here { // such as the second of two hosts
		list.Voters = []Voter{m.voter(from)}
	}
	fx.send(evs.Safe, appendRecover(nil, m.ring, m.recoveryEpoch(clock), from, list))
	return nil
}

// recoveryVoters returns the daemons that get seats in a recovery from a copy, or in an empty one.
func (m *Machine) recoveryVoters(from string) []string {
	switch {
	case !m.cfg.Join:
		return m.cfg.Voters
	case from == "":
		return []string{m.cfg.Me}
	}
	return m.states.withLog(from).List.Names()
}

// epochSpread is the range of the offset in recoveryEpoch: a second.
const epochSpread = 1_000_000

// recoveryEpoch returns the epoch for an operator's choice: the clock, unless that is behind a log.
//
// In another partition, a recovery or a conflict may take the least epoch after the same log. Two families with one
// epoch would pass for one. An offset from the clock and the ring makes such a collision unlikely.
func (m *Machine) recoveryEpoch(clock uint64) update.Epoch {
	least := update.Epoch(1)
	for i := range m.states {
		least = max(least, m.states[i].EpochAfter(), m.states[i].Resisted+1) // this choice ends those conflicts
	}
	epoch := update.Epoch(clock)
	if epoch < least {
		offset := crc32.ChecksumIEEE(appendTerm(nil, clock, least, m.ring)) % epochSpread
		epoch = least + update.Epoch(offset)
	}
	return epoch | 1
}

// takeRecover begins new data, unless the replicas have found a majority since that was proposed.
func (m *Machine) takeRecover(p *message, fx *Effects) {
	if !m.isOpenToCommands() {
		return
	}
	var from choice.Report
	if p.to != "" {
		s := m.states.withLog(p.to)
		if s == nil {
			return
		}
		from = s.Report
	}
	m.chosen = p.to
	m.boundTo = p.Epoch
	if m.votes || p.List.HasName(m.cfg.Me) {
		m.accepted = p.Epoch
	}
	m.begin(from, p.Epoch, p.List)
	m.acquire(fx)
}

// BeganWithoutAll reports whether a voter, or a configured daemon, may have been absent when the present epoch
// began. Its log may have a longer lease for locks than any connected daemon knows. A daemon that has not seen a
// recovery begin assumes so.
func (m *Machine) BeganWithoutAll() bool {
	if m.epoch == m.begun {
		return m.isPartial
	}
	return m.epoch.IsRecovered()
}

// mayMissHolder reports whether a daemon with leases may be absent from an epoch that begins with a log. An empty
// recovery does not know the earlier voters, and with Config.Join, none is named.
func (m *Machine) mayMissHolder(from choice.Report, epoch update.Epoch) bool {
	isEmptyRecovery := epoch.IsRecovered() && from.Length == 0
	if m.missesDaemon() || (isEmptyRecovery && m.cfg.Join) {
		return true
	}
	names := from.List.Names()
	for i := range m.states {
		if s := &m.states[i]; s.HasLog {
			names = append(names, s.List.Names()...)
		}
	}
	return len(m.absentOf(names)) > 0
}

// missesDaemon reports whether a daemon is absent that a member has in its configuration or log.
func (m *Machine) missesDaemon() bool {
	misses := func(s logSummary) bool {
		return s.Configured > uint64(len(m.members)) || len(m.absentOf(s.List.Names())) > 0
	}
	return m.peers.HasAbsent || len(m.AbsentNamed()) > 0 || slices.ContainsFunc(m.states, misses)
}

// daemonCount returns the number of daemons that this replica reports. If a peer is absent, it exceeds the number of
// members, so that all of them wait for that peer's leases. One more does not prevent a bootstrap (see Few), except at
// a lone member, which has no other member to tell.
func (m *Machine) daemonCount() uint64 {
	n := len(m.cfg.Named)
	if m.peers.HasAbsent && len(m.members) > 1 {
		n = max(n, len(m.members)+1)
	}
	return uint64(n)
}

// Copies lists the copies that the members of the present configuration had when it began, by name.
func (m *Machine) Copies() []Copy { return m.decision.Copies() }
