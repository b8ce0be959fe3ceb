// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"slices"
	"time"
)

// grantBytes is how much a waiting sender may send after a report has freed capacity, even if a quicker sender takes
// that capacity first. Without it, a bulk load would starve all other senders.
const grantBytes = 32 << 10

// senders is the flow control of this member's own updates.
type senders struct {
	flightBytes  int64 // admitted, and not yet delivered
	grantedBytes int64
	taskBytes    int64 // admitted during the running task
	waiting      bool
	progress     int // the tasks that the program has finished during this wait
	// blocking means that the program's callbacks stall while a sender waits, as they do if it holds their mutex.
	// Another wait would only stall them again.
	blocking bool
}

func (s *senders) noteProgress() {
	s.taskBytes = 0
	s.progress++
	if s.waiting && s.progress >= 2 { // a task has begun and ended during the wait
		s.blocking = false
	}
}

// Admit reports whether the program may send an update now. If it may not, call Admit again after [Effects.Admit] and
// after each TickInterval, or call AbandonWait. A sender within a callback may use the whole budget of each member,
// because its own queue cannot drain while it waits.
func (m *Machine) Admit(now time.Duration, dataBytes int, inCallback bool) (ok bool, err error) {
	s := &m.senders
	if inCallback && s.taskBytes >= mostOf(m.budgetBytes()) {
		return false, fmt.Errorf("%w: one callback cannot send more; send from another goroutine", ErrStalled)
	}
	switch {
	case m.tasks.bytes < m.budgetBytes()/loadedShare:
		s.blocking = false
	case s.waiting && m.IsStalled(now):
		s.blocking = true
	}
	ok = s.grantedBytes > 0 || m.phase == ended
	if !ok {
		ok, err = m.hasCapacity(now, inCallback || s.blocking)
	}
	if ok {
		s.flightBytes += cost(dataBytes)
		s.grantedBytes = max(s.grantedBytes-cost(dataBytes), 0)
	}
	if ok && m.Running() != 0 {
		s.taskBytes += cost(dataBytes)
	}
	if !s.waiting {
		s.progress = 0
	}
	s.waiting = !ok && err == nil
	return ok, err
}

// AbandonWait says that a sender has stopped waiting.
func (m *Machine) AbandonWait() { m.senders.waiting = false }

// Release takes back an admitted update, which has been delivered or could not be sent.
func (m *Machine) Release(dataBytes int, fx *Effects) {
	s := &m.senders
	before := s.flightBytes
	s.flightBytes = max(before-cost(dataBytes), 0)
	// Wake the senders in steps, because one message at a time would cost throughput.
	if s.flightBytes == 0 || s.flightBytes/grantBytes != before/grantBytes {
		fx.Admit = true
	}
}

// HandleRefusal says that the daemon has refused a message of unknown size, which therefore never comes back.
func (m *Machine) HandleRefusal(fx *Effects) { m.senders.flightBytes, fx.Admit = 0, true }

// grant wakes the waiting senders after news about the members.
func (m *Machine) grant(now time.Duration, fx *Effects) {
	fx.Admit = true
	if !m.senders.waiting {
		return
	}
	ok, _ := m.hasCapacity(now, false)
	if ok {
		m.senders.grantedBytes = min(grantBytes, m.budgetBytes()/int64(driftShare*len(m.members)))
	}
}

// hasCapacity reports whether all members can take another update. The error says that waiting would not help.
func (m *Machine) hasCapacity(now time.Duration, wholeBudget bool) (bool, error) {
	if m.IsFull() && m.IsStalled(now) { // the session does not read, so no report can arrive
		return false, stalledAt(m.cfg.Private)
	}
	ok, flight := true, m.senders.flightBytes
	for _, p := range m.members {
		budget := p.report.budgetBytes
		if budget == 0 || p.suspended {
			continue
		}
		// A sender cannot see the updates that others have in flight. Together, they get about a quarter of the budget.
		ok = ok && flight*int64(len(m.members)) <= budget/loadedShare
		used := m.estimate(&p.report) + flight
		if used < budget/2 {
			p.waitedAt = 0
			continue
		}
		p.waitedAt = earlier(p.waitedAt, now)
		switch {
		case m.makesProgress(now, p):
			if !p.holder {
				budget = mostOf(budget) // a joiner fails beyond its budget
			}
			ok = ok && wholeBudget && used < budget
		case used < budget || !p.holder:
		case !m.hasSubstitute(now):
			return false, stalledAt(p.name)
		case !m.isDecided() || (!m.mixed && !m.isSilent(now, p)):
			ok = false // its next report suspends it
		}
	}
	return ok, nil
}

// mostOf returns a budget without the share for updates in flight.
func mostOf(budget int64) int64 { return budget - budget/loadedShare }

func stalledAt(member string) error {
	return fmt.Errorf("%w: %s does not return from a callback, and no other member with the state makes progress; "+
		"send again later, without a lock that the callbacks need", ErrStalled, member)
}

// hasSubstitute reports whether a member that makes progress has the group's state, or may soon be found to have it.
func (m *Machine) hasSubstitute(now time.Duration) bool {
	open := !m.isDecided() && now < m.viewAt+m.cfg.Timeout
	return slices.ContainsFunc(m.members, func(p *peer) bool {
		return (p.current || (open && p.holder)) && m.makesProgress(now, p)
	})
}

func (m *Machine) makesProgress(now time.Duration, p *peer) bool {
	if p.name == m.cfg.Private {
		return !m.IsStalled(now)
	}
	return !p.report.stalled && !m.isSilent(now, p)
}

// isSilent reports whether another member has stopped reporting, as a paused process does.
func (m *Machine) isSilent(now time.Duration, p *peer) bool {
	return p.name != m.cfg.Private && p.waitedAt != 0 && now >= p.waitedAt+m.stallTime()
}
