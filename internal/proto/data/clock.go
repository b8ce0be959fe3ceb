// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"time"
)

// The state has a clock of its own, so that leases end at one position for all daemons. Only ticks move it. A daemon
// proposes a tick when TickTime has passed since it applied the last one. So the clock is never ahead of the fastest
// daemon's clock, and it stands still while updates do not commit.

const (
	// TickTime is the step of the clock.
	TickTime   = 500 * time.Millisecond
	tickMillis = uint64(TickTime / time.Millisecond)
	// tickEntries bounds the entries that one tick ends, because other updates wait meanwhile. The entries of one
	// lease end together.
	tickEntries = 1000
)

// Clock describes the clock of the state.
type Clock struct {
	Now     uint64 // milliseconds
	Leases  bool   // leases or exact imports exist, so the clock needs ticks
	Overdue bool   // leases are due that the last tick has left for the next one
}

// Clock returns the clock of the state.
func (s *State) Clock() Clock {
	_, due := s.firstDue()
	return Clock{Now: s.clock, Leases: s.needsTicks(), Overdue: due}
}

func (s *State) needsTicks() bool { return s.due.count > 0 || len(s.stagings) > 0 }

// AppendTick appends a tick of a daemon. It moves the clock if that still shows seen, so duplicates do no harm. Each
// tick ends some leases that are due. With rules 1 it changes nothing.
func AppendTick(b []byte, daemon, seen uint64) []byte {
	return appendNumbers(b, verbTick, daemon, seen)
}

// tick applies a tick, and reports whether it has changed anything.
func (s *State) tick(seen uint64) (changed bool) {
	if seen == s.clock && s.needsTicks() {
		s.clock += tickMillis
		s.dropStagings(func(g *staging) bool { return g.deadline <= s.clock })
		changed = true
	}
	hasRevisions := false
	for left := tickEntries; left > 0; {
		r, due := s.firstDue()
		if !due {
			break
		}
		left -= max(s.endLease(r.space, r.id), 1)
		changed = true
		// As in etcd, each lease has a revision of its own. Clients handle a revision as one message or transaction.
		if s.rules >= 3 && s.store != nil && s.store.changes > 0 {
			s.endRevision()
			hasRevisions = true
		}
	}
	if hasRevisions {
		s.boundChanges()
	}
	return changed
}

// firstDue returns the lease with the earliest deadline, and whether the clock has reached that.
func (s *State) firstDue() (r leaseRef, due bool) {
	s.due.from(nil, func(row entry) bool {
		r = leaseRef{s.spaces[string(row.key[16:])], leaseIn(row.key[8:])}
		due = binary.BigEndian.Uint64(row.key) <= s.clock
		return false
	})
	return r, due
}
