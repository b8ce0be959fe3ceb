// SPDX-License-Identifier: Apache-2.0

package data

// After a recovery or an import, clients may have seen revisions that the store has not reached. So these lift the
// revision to the clock in microseconds, and compact the store there. A store makes less than one revision in a
// microsecond, so no earlier revision is above the clock.

const (
	// RevisionLeap lifts a revision where the clock cannot: with rules 2, or if the revision is ahead of the clock.
	RevisionLeap = 1_000_000_000
	// MaxLift bounds a lift, and so its clock: to the year 2255. Many programs compute with 53 bits, and a further 2^40
	// updates fit into these.
	MaxLift = 1<<53 - 1<<40
)

// Lifted returns the revision with which a store continues, when it may lack updates after a revision. It skips at
// least one revision, so the cursor of each watcher is below the compaction.
func Lifted(revision int64, clock uint64) int64 {
	if clock <= MaxLift && int64(clock) > revision+1 {
		return int64(clock)
	}
	return max(min(revision+RevisionLeap, MaxLift), revision+2)
}

// liftStore lifts the revision in a new epoch.
func (s *State) liftStore() {
	st := s.store
	switch {
	case st == nil:
	case s.rules < 3:
		st.restart(st.revision + RevisionLeap)
	default:
		st.restart(Lifted(st.revision, s.epoch.Plus(s.at)))
	}
}
