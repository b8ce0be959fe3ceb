// SPDX-License-Identifier: Apache-2.0

package data

import (
	"slices"

	"evensong/internal/proto/update"
)

// A fencing token is the sum of the epoch and a version. It must not fall, even if the daemons have lost updates, or
// have worked with other data in between. So each term raises the versions until this sum reaches its
// clock. A term makes less than one update in a microsecond, so no earlier token is above that clock. This assumes
// that the clocks of the daemons differ by less than the time between the two terms.
//
// The versions that a term skips belong to no update. A program that has seen one has seen a lost update.

// maxGaps is how many ranges of skipped versions the state remembers.
const maxGaps = 128

// gap is a range of skipped versions, without the last one.
type gap struct{ from, to uint64 }

// Index is the number of entries of the log that the state has applied. At is greater by the skipped versions.
func (s *State) Index() update.Position { return update.Position(s.at - s.skipped) }

// Skipped reports whether a recent term has skipped a version.
func (s *State) Skipped(version uint64) bool {
	return slices.ContainsFunc(s.gaps, func(g gap) bool { return g.from <= version && version < g.to })
}

func (s *State) raise(clock uint64) {
	if !s.rules.followsClock() {
		return
	}
	s.term = max(clock, s.epoch.Plus(s.at))
	if clock <= s.epoch.Plus(s.at) {
		return
	}
	if len(s.gaps) == maxGaps {
		s.gaps = slices.Delete(s.gaps, 0, 1)
	}
	g := gap{s.at, clock - uint64(s.epoch)}
	s.gaps = append(s.gaps, g)
	s.skipped += g.to - g.from
	s.at = g.to
}

// begin gives the data another epoch, so that programs open their copies again.
func (s *State) begin(clock uint64) {
	s.endSessions(func(*client) bool { return true }) // programs may have seen updates of these clients that are not here
	s.table = newTable()
	if !s.rules.followsClock() {
		s.epoch = update.Epoch(clock)
		return
	}
	// The versions go on. With the clock as the epoch, tokens would be ahead of the clock by the age of the data.
	s.epoch = update.Epoch(max(clock, s.epoch.Plus(s.at)+1) - s.at)
	s.gaps = nil
	s.recovered = s.rules.liftsToClock()
	s.liftStore()
}

// Term names the last majority that this state knows. It is the sum of epoch and version at the first entry of that
// term, so it follows the clock and rises with each term.
//
// A snapshot of rules 2 lacks it. There the skipped versions give the term, unless the term has skipped none: after a
// recovery, or with a clock that was set back. Then the result is too low until the next term.
func (s *State) Term() uint64 {
	const firstTerm = 3 // its entry follows those for the epoch and the rules
	least := s.skipped + firstTerm
	if len(s.gaps) > 0 {
		least = s.gaps[len(s.gaps)-1].to
	}
	return max(s.term, s.epoch.Plus(least))
}

func (w *writer) versions(s *State) {
	w.uint64(s.skipped)
	w.uint64(uint64(len(s.gaps)))
	for _, g := range s.gaps {
		w.uint64(g.from)
		w.uint64(g.to)
	}
	if s.rules.hasTerm() {
		w.uint64(s.term)
		w.uint64(uint64(flags(s.recovered)))
	}
}

func (r *joined) versions(s *State) {
	s.skipped = r.uvarint()
	for range r.count() {
		s.gaps = append(s.gaps, gap{r.uvarint(), r.uvarint()})
	}
	if s.rules.hasTerm() {
		s.term = r.uvarint()
		s.recovered = r.uvarint() != 0
	}
	r.short = r.short || s.skipped > s.at || len(s.gaps) > maxGaps
}
