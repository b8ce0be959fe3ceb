// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"maps"
	"slices"
	"time"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// No update commits while an absent daemon may have a read lease. Each quorum has a voter that has seen the tick of
// that lease, or has restarted with its bound in the log. Its state tells the other replicas how long to wait.

// waitOf returns how long a lease can last on the clock of any other daemon.
func waitOf(lease time.Duration) time.Duration { return lease + lease/10 }

// leases has the latest end of the lease of each other daemon, on the clock of this one.
type leases map[evs.Incarnation]time.Duration

// The keys of leases whose holders are unknown.
const (
	unknown   = 0         // replicas below level 1 have reported them, or they began in earlier data
	forgotten = 1<<64 - 1 // they may have begun before a restart
)

// absentLease is the remaining lease of a daemon outside the configuration.
type absentLease struct {
	holder evs.Incarnation
	rest   time.Duration
}

// prolong notes a lease. An earlier lease of the same daemon can end later.
func (l leases) prolong(holder evs.Incarnation, until time.Duration) {
	l[holder] = max(l[holder], until)
}

// absent returns the leases of absent daemons, and how long they can last. The leases of members are over, because
// these daemons have left their configuration.
func (l leases) absent(now time.Duration, members []evs.ProcID) (list []absentLease, longest time.Duration) {
	for _, holder := range slices.Sorted(maps.Keys(l)) {
		rest := l[holder] - now
		isMember := slices.ContainsFunc(members, func(p evs.ProcID) bool { return p.Inc == holder })
		if rest <= 0 {
			delete(l, holder)
		} else if !isMember {
			list = append(list, absentLease{holder, rest})
			longest = max(longest, rest)
		}
	}
	return list, longest
}

// waitFor lets no update commit before the end of a lease. It notes the lease for the next configuration, which may
// lack the replica that has reported it.
func (m *Machine) waitFor(holder evs.Incarnation, until time.Duration) {
	m.commitAfter = max(m.commitAfter, until)
	m.leases.prolong(holder, until)
}

// takeLeases takes the leases that the state of a member reports.
func (m *Machine) takeLeases(e *logSummary) {
	for _, l := range e.absent {
		if l.holder == forgotten {
			m.forgottenUntil = max(m.forgottenUntil, m.now+l.rest)
		} else {
			m.waitFor(l.holder, m.now+l.rest)
		}
	}
	if len(e.absent) == 0 && e.wait > 0 {
		m.waitFor(unknown, m.now+e.wait)
	}
}

// waitForForgotten waits for the leases that restarted members assume, after the choice of a log. That is needless if
// the other voters could have started this term alone, so the restart of one voter pauses no update.
func (m *Machine) waitForForgotten() {
	remembers := func(v Voter) bool {
		s := m.stateOf(v.Name)
		if s == nil || s.Health != Sound || !v.Is(Voter{Name: s.Name, ID: s.ID}) {
			return false
		}
		isCurrent := s.Epoch == m.nextEpoch && s.LastTerm == m.best.LastTerm && s.List.Since == m.best.List.Since
		return isCurrent && !slices.ContainsFunc(s.absent, func(l absentLease) bool { return l.holder == forgotten })
	}
	if m.forgottenUntil > m.now && !m.best.List.Majority(remembers) {
		m.waitFor(forgotten, m.forgottenUntil)
	}
}

// forgottenLease returns the longest lease for which this daemon may have waited before its restart.
func (m *Machine) forgottenLease() time.Duration {
	bound := m.bound().Longest
	isRecovering := m.epoch.IsRecovered() && m.committed < max(m.epochStart, 1)
	if bound != 0 && isRecovering {
		return data.MaxReadLease
	}
	return max(bound, leaseTime)
}

// waitBesideReleases waits for the bound of the adopted log if a member is below level 1. Such a daemon still votes
// with rules 5, but reports only the shortest lease.
func (m *Machine) waitBesideReleases() {
	longest := m.bound().Longest
	if !m.level1 && longest > leaseTime {
		m.waitFor(unknown, m.now+waitOf(longest))
	}
}

// waitForEarlierData lets a new family wait for the leases of absent daemons, because the members may not know their
// ticks or their bound.
func (m *Machine) waitForEarlierData(from choice.Report, epoch update.Epoch) {
	mayMissHolder := m.mayMissHolder(from, epoch)
	if m.level1 && mayMissHolder && !m.isFirstData(from, epoch) {
		m.waitFor(unknown, m.now+waitOf(data.MaxReadLease))
	}
}
