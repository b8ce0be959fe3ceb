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

// leaseWait delays commits for the read leases of other daemons. Only leases outlasts a configuration.
type leaseWait struct {
	*env
	leases         leases
	commitAfter    time.Duration // no update commits before: an absent daemon may have a lease
	forgottenUntil time.Duration // the end of the leases that restarted members assume
}

// leases has the latest end of the lease of each other daemon, on the clock of this one.
type leases map[evs.Incarnation]time.Duration

// The keys of leases whose holders are unknown.
const (
	unknown   = 0         // they began in earlier data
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
func (w *leaseWait) waitFor(holder evs.Incarnation, until time.Duration) {
	w.commitAfter = max(w.commitAfter, until)
	w.leases.prolong(holder, until)
}

// takeLeases takes the leases that the state of a member reports.
func (w *leaseWait) takeLeases(e *logSummary) {
	for _, l := range e.absent {
		if l.holder == forgotten {
			w.forgottenUntil = max(w.forgottenUntil, w.now+l.rest)
		} else {
			w.waitFor(l.holder, w.now+l.rest)
		}
	}
}

// waitForForgotten waits for the leases that restarted members assume, after the choice of a log. That is needless if
// the other voters could have started this term alone, so the restart of one voter pauses no update.
func (w *leaseWait) waitForForgotten(states summaries, best *choice.Report, nextEpoch update.Epoch) {
	remembers := func(v Voter) bool {
		s := states.withLog(v.Name)
		if s == nil || s.Health != Sound || !v.Is(Voter{Name: s.Name, ID: s.ID}) {
			return false
		}
		isCurrent := s.Epoch == nextEpoch && s.LastTerm == best.LastTerm && s.List.Since == best.List.Since
		return isCurrent && !slices.ContainsFunc(s.absent, func(l absentLease) bool { return l.holder == forgotten })
	}
	if w.forgottenUntil > w.now && !best.List.Majority(remembers) {
		w.waitFor(forgotten, w.forgottenUntil)
	}
}

// forgottenLease returns the longest lease for which this daemon may have waited before its restart.
func (durable *DurableState) forgottenLease() time.Duration {
	bound := durable.bound().Longest
	isRecovering := durable.Epoch.IsRecovered() && durable.Committed < max(durable.epochStart, 1)
	if bound != 0 && isRecovering {
		return data.MaxReadLease
	}
	return max(bound, leaseTime)
}

// takeTick notes the lease of another daemon. It does so after the signal, too: the other daemon may have got its tick
// before. That lease counts from the tick's arrival, because the delivery of a hung daemon's last tick waits for the
// next configuration (LIVE-14).
func (w *leaseWait) takeTick(from string, arrivedBy time.Duration, p *message) {
	i := slices.Index(w.members, from)
	if i >= 0 && from != w.cfg.Me {
		w.leases.prolong(w.procs[i].Inc, arrivedBy+waitOf(p.lease))
	}
}
