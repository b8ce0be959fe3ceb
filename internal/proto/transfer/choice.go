// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"cmp"
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// HandleView begins a view. summary describes the program's state in at most [MaxSummaryBytes].
func (m *Machine) HandleView(now time.Duration, id evs.ViewID, members []string, summary []byte, fx *Effects) {
	// An untouched state also applies updates while it waits for its replacement. They must not let it win later.
	if m.phase == current {
		m.touched = m.history.applied > 0
	}
	m.view, m.members = id, slices.Clone(members)
	m.phase, m.awaited = exchanging, ""
	m.statuses, m.queue = map[string]message{}, nil
	owed := make(map[string]time.Duration, len(members))
	for _, name := range members {
		owed[name] = cmp.Or(m.owed[name], now+m.cfg.Timeout) // frequent views must not hide a silent member
	}
	m.owed = owed
	if m.out != nil && m.out.chunks == nil {
		m.out = nil // the view has ended before the snapshot was taken
	}
	if m.out != nil {
		m.out.trail = m.out.trail.withView(id)
	}
	if m.in != nil {
		m.in.trail = m.in.trail.withView(id)
	}
	m.send(nil, m.status(summary), fx)
}

func (m *Machine) status(summary []byte) message {
	s := message{kind: kindStatus, history: m.history, body: summary}
	switch {
	case m.touched:
		s.flags = flagHolder | flagTouched
	case m.holder:
		s.flags = flagHolder
	case m.missed:
		s.flags = flagMissed
	default: // initial states may differ, so each has its own history
		s.history = history{applied: uint64(len(m.backlog)), digest: origin(m.cfg.Private, m.view)}
	}
	if m.out != nil {
		s.flags |= flagSending
		s.stream = m.out.trail
	}
	if m.in != nil {
		s.flags |= flagReceiving
		s.stream, s.index = m.in.trail, uint32(len(m.in.chunks))
	}
	return s
}

func (m *Machine) handleStatus(now time.Duration, sender string, s message, fx *Effects) {
	if m.owed[sender] == 0 {
		return
	}
	delete(m.owed, sender)
	m.statuses[sender] = s
	m.missed = m.missed || hasUpdates(s)
	if len(m.owed) > 0 {
		return
	}
	if m.isLost() {
		fx.add(Effect{Action: Fail, Err: ErrLost})
		return
	}
	m.candidates = m.rankCandidates()
	if len(m.candidates) == 1 {
		m.decide(now, m.candidates[0], fx)
		return
	}
	// One member chooses for all, so programs that would choose differently still agree.
	m.phase = choosing
	m.awaited, m.deadline = m.candidates[0].Members[0], now+m.cfg.Timeout
	if m.awaited == m.cfg.Private {
		fx.add(Effect{Action: Choose, Candidates: m.candidates})
	}
}

func isHolder(s message) bool   { return s.has(flagHolder) }
func hasMissed(s message) bool  { return s.has(flagMissed) }
func hasUpdates(s message) bool { return isHolder(s) && s.history.applied > 0 }

func (m *Machine) anyStatus(test func(message) bool) bool {
	return slices.ContainsFunc(m.members, func(name string) bool { return test(m.statuses[name]) })
}

// isLost reports whether this member would start with an initial state, although the group has had updates.
func (m *Machine) isLost() bool {
	if m.anyStatus(isHolder) {
		return hasMissed(m.statuses[m.cfg.Private]) && !m.anyStatus(hasUpdates)
	}
	return m.anyStatus(hasMissed)
}

// rankCandidates returns the different states, with the default choice first. Initial states take part only in a view
// without holders.
func (m *Machine) rankCandidates() []Candidate {
	bootstrap := !m.anyStatus(isHolder)
	var all []Candidate
	places := map[history]int{}
	for _, name := range m.members {
		s := m.statuses[name]
		if !isHolder(s) && !bootstrap {
			continue
		}
		i, known := places[s.history]
		if !known {
			i = len(all)
			places[s.history] = i
			all = append(all, Candidate{Applied: s.history.applied, Summary: s.body})
		}
		all[i].Members = append(all[i].Members, name)
		all[i].touched = all[i].touched || s.has(flagTouched)
	}
	slices.SortStableFunc(all, func(a, b Candidate) int {
		return cmp.Or(b.class()-a.class(), len(b.Members)-len(a.Members), cmp.Compare(b.Applied, a.Applied))
	})
	return all
}

// class ranks a touched state above one that has only had updates without winning, and both above one without updates.
func (c Candidate) class() int {
	if c.touched {
		return 2
	}
	return int(min(c.Applied, 1))
}

// HandleChoice answers [Choose] with an index into its candidates.
func (m *Machine) HandleChoice(index int, fx *Effects) {
	rank := slices.Index(m.members, m.candidates[index].Members[0])
	m.send(nil, message{kind: kindChoice, index: uint32(rank)}, fx)
}

func (m *Machine) handleWinner(now time.Duration, rank uint32, fx *Effects) {
	for _, c := range m.candidates {
		if uint32(slices.Index(m.members, c.Members[0])) == rank {
			m.decide(now, c, fx)
		}
	}
}

// decide gives this member its role for the rest of the view.
func (m *Machine) decide(now time.Duration, winner Candidate, fx *Effects) {
	me := m.cfg.Private
	sending := slices.IndexFunc(winner.Members, func(name string) bool { return m.statuses[name].has(flagSending) })
	m.winner, m.awaited = winner, winner.Members[max(sending, 0)]
	if m.awaited != me {
		m.out = nil
	}
	switch {
	case !slices.Contains(winner.Members, me):
		m.phase, m.deadline = lacking, now+m.cfg.Timeout
		if !m.canResume(me) {
			m.stopReceiving()
		}
	case m.holder:
		m.phase = current
		m.stopReceiving()
	case m.missed: // the backlog has overflowed since the status
		fx.add(Effect{Action: Fail, Err: ErrBacklog})
		return
	default:
		m.becomeCurrent(history{digest: origin(me, m.view)}, fx)
	}
	if m.awaited == me {
		m.donate(now, fx)
	}
}

// canResume reports whether a member has a part of the donor's snapshot, and has buffered exactly the updates that the
// donor has applied since.
func (m *Machine) canResume(name string) bool {
	s, donor := m.statuses[name], m.statuses[m.awaited]
	return s.has(flagReceiving) && donor.has(flagSending) && s.stream == donor.stream
}
