// SPDX-License-Identifier: Apache-2.0

package data

// After a recovery or an import, clients may have seen revisions that the store has not reached. So these lift the
// revision to the clock, and compact the store there. No earlier revision is above the clock, as long as the store
// makes fewer revisions than the clock makes steps.
//
// A revision below LongRevision follows steps of 20 microseconds since 2026. These stay below it
// until 2089. Other revisions follow microseconds since 1970, because a revision must never fall.

const (
	// RevisionLeap lifts a revision where the clock cannot, because the revision is ahead of the clock.
	// A needless leap past the clock would give two restores of one file the same revisions.
	RevisionLeap = 1_000_000_000
	// LongRevision is the lowest revision that Lua cannot write into JSON: it keeps 14 digits.
	LongRevision = 100_000_000_000_000
	// MaxLift bounds a lift, and so its clock: to the year 2255. Many programs compute with 53 bits, and a further 2^40
	// updates fit into these.
	MaxLift = 1<<53 - 1<<40

	// The steps begin on 2026-01-01 at 0:00 UTC. Both numbers are microseconds.
	firstStep  = 1_767_225_600_000_000
	stepLength = 20
)

// ClockRevision returns the revision that a clock in microseconds stands for. highest is the highest revision of the
// store and of an imported file.
func ClockRevision(highest int64, clock uint64) uint64 {
	if highest >= LongRevision {
		return clock
	}
	return (max(clock, firstStep) - firstStep) / stepLength
}

// Lifted returns the revision with which a store continues, when it may lack updates after a revision. clock is from
// ClockRevision. It skips at least one revision, so the cursor of each watcher is below the compaction.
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
	case !s.rules.liftsToClock():
		st.restart(st.revision + RevisionLeap)
	default:
		st.restart(Lifted(st.revision, s.clockRevision()))
	}
}

// liftExact lifts the revision for an exact import. asked is ExactStep.Revision. An importer that asks
// for a revision has read the clock itself, or its operator wants no lift.
func (s *State) liftExact(asked int64) {
	st := s.store
	least := max(st.revision+2, asked)
	isChosen := s.rules.hasShortRevisions() && asked != 0 && st.revision < LongRevision
	if !isChosen {
		least = max(least, int64(min(s.clockRevision(), MaxLift)))
	}
	st.restart(least)
}
