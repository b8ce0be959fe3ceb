// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// A configuration becomes a term in three steps. Each replica sends its state. When all have done so, and a majority
// of the voters in the best log is among them, the choice of this log is final. Each replica adopts this log and says
// that it holds it. When a majority of the voters holds it, the term starts.
//
// This is safe because no replica returns to an older configuration: an update commits only when every replica of its
// configuration has it, and each later majority includes one of these.

// attempt is the state of the present configuration.
type attempt struct {
	states    summaries       // of the members, in the order of arrival
	awaited   []string        // members that still owe their lineage
	decision  choice.Decision // zero until all states and lineages have arrived
	best      choice.Report   // the log to continue
	nextEpoch update.Epoch    // epoch of this term; differs from best.epoch if a new epoch begins
	family    update.Epoch    // family of that epoch
	chosen    string          // daemon with that log, by an operator's choice; empty: all daemons whose states have it

	abstains   bool // the members have chosen a log, and this replica does not take it: see abstain.go
	abstainers []abstainer

	holders         holders
	failingDisks    []failingDisk
	lowSpaceDaemons []string        // daemons whose disks are low on space
	withoutStorage  []string        // members that lack storage: see storage.go
	noticed         []string        // daemons with a notice that no operator has acknowledged
	majorityLength  update.Position // position up to which a majority of the voters has the log
	claimed         update.Position // the list of voters in which this daemon has asked for its seat; see claimSeat
	errorsSent      int             // disk errors that this replica has reported, and the order has not delivered
	directState
}

type holder struct {
	Voter
	through update.Position // it has the log up to this position, or inMemory
}

// inMemory is the position that a replica without a disk reports: it has each entry from its delivery on, and votes
// only while it remembers them.
const inMemory = 1<<64 - 1

// voter returns the daemon of this name in the present configuration. The ID is zero until its state has arrived.
func (m *Machine) voter(name string) Voter {
	v := Voter{Name: name}
	if i := slices.IndexFunc(m.states, func(s logSummary) bool { return s.Name == name }); i >= 0 {
		v.ID = m.states[i].ID
	}
	return v
}

type summaries []logSummary

// withLog returns the state of a daemon that has a copy of the data; nil: it has none.
func (l summaries) withLog(name string) *logSummary {
	i := slices.IndexFunc(l, func(s logSummary) bool { return s.Name == name && s.HasLog })
	if i < 0 {
		return nil
	}
	return &l[i]
}

type holders []holder

// has reports whether a voter holds the log.
func (l holders) has(v Voter) bool {
	return slices.ContainsFunc(l, func(h holder) bool { return h.Is(v) })
}

// ownReport describes the log of this replica.
func (m *Machine) ownReport() *choice.Report {
	return &choice.Report{
		ID: m.id(), Configured: m.daemonCount(), HasLog: m.votes, Epoch: m.epoch, LastTerm: m.lastTerm,
		Length: m.log.length, List: m.reportedVoters(), Health: m.reportedHealth(), Blank: m.health == Sound && m.isBlank(),
		Committed: m.committed, Lineage: m.lineage, Previous: m.reportedPrevious(), LastChange: m.lastChange(),
	}
}

func (m *Machine) takeState(from string, e *logSummary, fx *Effects) {
	if m.state != StateComparing || slices.ContainsFunc(m.states, func(s logSummary) bool { return s.Name == from }) {
		return
	}
	e.Name = from
	m.states = append(m.states, *e)
	if e.lacksStorage {
		m.withoutStorage = append(m.withoutStorage, from)
	}
	m.wait.takeLeases(e)
	if len(m.states) < len(m.members) {
		return // the last one may know that an operator has given up the data of all others
	}
	m.awaited = m.states.lineageSenders()
	if slices.Contains(m.awaited, m.cfg.Me) {
		fx.send(evs.Agreed, m.lineage.Append(appendTransfer(nil, kindLineage, m.ring, m.log.length, "")))
	}
	m.maybeDecide(fx)
}

// maybeDecide ends the comparison of the states, unless a lineage is missing.
func (m *Machine) maybeDecide(fx *Effects) {
	if len(m.awaited) > 0 {
		return
	}
	if m.decide(fx) {
		m.acquire(fx)
	} else {
		m.transition(StateWaiting)
	}
}

// owesHold reports whether the others need to know of a write. Only the holds of voters commit updates. Another daemon
// only says that it has the log and a working disk, so that it can become a voter.
func (m *Machine) owesHold() bool {
	me := m.cfg.Me
	return m.voters().HasName(me) || !m.holders.has(m.voter(me)) || m.isFailing(me)
}

// sendHold acknowledges to all replicas that this one has the log up to a position.
func (m *Machine) sendHold(through update.Position, fx *Effects) {
	m.onDisk, m.sentThrough, m.repeatAt = through, through, 0
	fx.send(evs.Agreed, appendHold(nil, m.ring, NoDiskError, through))
}

func (m *Machine) takeHold(from string, t DiskError, through update.Position, fx *Effects) {
	if t == diskShort {
		m.lowSpaceDaemons = setName(m.lowSpaceDaemons, from, through != 0)
		return
	}
	m.failingDisks = slices.DeleteFunc(m.failingDisks, func(x failingDisk) bool { return x.name == from })
	if t != NoDiskError {
		m.failingDisks = append(m.failingDisks, failingDisk{from, t})
		fx.RepeatReads = m.directHolds
		if from == m.cfg.Me {
			m.errorsSent--
		}
		m.recount()
		return
	}
	if len(m.Donor.transfers) > 0 {
		m.Donor.endTransfer(from, &m.content)
	}
	v := m.voter(from)
	i := slices.IndexFunc(m.holders, func(h holder) bool { return h.Is(v) })
	if i < 0 {
		i = len(m.holders)
		m.holders = append(m.holders, holder{Voter: v})
	}
	m.holders[i].through = max(m.holders[i].through, through)
	m.start()
	m.commit()
}

// start lets updates commit once a majority of the voters holds the log, and no absent daemon has a lease.
func (m *Machine) start() {
	if !m.state.isInTerm() {
		return
	}
	if m.deciders().Majority(m.holders.has) && m.now >= m.wait.commitAfter {
		m.transition(StateStarted)
	} else {
		m.transition(StateHolding)
	}
	m.majorityLength = m.majorityHolds()
}
