// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// An exact import gives a space the entries of a file, and no others. Its batches wait beside the
// space, where no client sees them, and one update then replaces the space. So the data needs room for both meanwhile.
//
//	exact.go         the steps before the commit    exact_commit.go  the commit
//	exact_update.go  their encoding                 exact_leases.go  prepares the leases for the commit

const (
	// ExactPatience is how long an exact import keeps its room without a further step.
	ExactPatience = 30 * time.Second
	// maxStagings bounds the exact imports under way. A further one is refused.
	maxStagings = 64
)

// staging is an exact import under way.
type staging struct {
	space    string
	id       uint64
	reserved int64 // State.bytes counts this
	revision int64 // see ExactStep
	machines bool
	deadline uint64 // by the clock of the state
	batches  []batch
	prepared stagedLeases
	tally
}

// staging returns the import of a space; nil: there is none.
func (s *State) staging(space string) *staging {
	i := slices.IndexFunc(s.stagings, func(g *staging) bool { return g.space == space })
	if i < 0 {
		return nil
	}
	return s.stagings[i]
}

// Staged returns the room that unfinished exact imports hold. Bytes includes it.
func (s *State) Staged() (bytes int64) {
	for _, g := range s.stagings {
		bytes += g.reserved
	}
	return bytes
}

// Imported returns the version of the last exact import of a space; zero: it has had none.
func (s *State) Imported(space string) uint64 {
	sp := s.spaces[space]
	if sp == nil {
		return 0
	}
	return sp.imported
}

// applyExact applies a step. Conflict means that the import has ended, or lacks a batch.
func (s *State) applyExact(u *update.Parsed) update.Outcome {
	x, ok := ParseExactStep(u.Value)
	space := string(u.Space)
	if !ok || !s.rules.fitsExactStep(len(u.Value)) || (x.Revision != 0 && space != update.StoreSpace) {
		return update.Invalid
	}
	if x.Do == ExactCheck || x.Do == ExactBegin {
		outcome, _ := s.ExactObstacle(space, &x)
		if outcome == update.Done && x.Do == ExactBegin {
			s.beginExact(space, &x)
		}
		return outcome
	}
	g := s.staging(space)
	if x.Do == ExactCancel {
		s.dropStagings(func(other *staging) bool { return other == g && (x.ID == 0 || x.ID == g.id) })
		return update.Done
	}
	if g == nil || g.id != x.ID || len(g.batches) != x.Batches {
		return update.Conflict
	}
	if x.Do == ExactCommit {
		outcome, _ := s.ExactObstacle(space, &x)
		if outcome != update.Done {
			return outcome
		}
		return s.commitExact(g)
	}
	if !s.stage(g, batch{s.at, bytes.Clone(x.Entries)}) {
		return update.Invalid
	}
	g.deadline = s.deadline(uint64(ExactPatience.Milliseconds()))
	return update.Done
}

func (s *State) beginExact(space string, x *ExactStep) {
	s.dropStagings(func(g *staging) bool { return g.space == space })
	g := &staging{space: space, id: x.ID, reserved: x.Size, revision: x.Revision, machines: x.Machines}
	g.deadline = s.deadline(uint64(ExactPatience.Milliseconds()))
	s.stagings = append(s.stagings, g)
	s.bytes += g.reserved
}

// dropStagings ends some imports, and frees their room.
func (s *State) dropStagings(ends func(*staging) bool) {
	s.bytes -= s.Staged()
	s.stagings = slices.DeleteFunc(s.stagings, ends)
	s.bytes += s.Staged()
}

// ExactObstacle returns why a check, a beginning or a commit fails in this state, and what to do; Done: it does not.
func (s *State) ExactObstacle(space string, x *ExactStep) (outcome update.Outcome, why string) {
	for _, o := range s.objectsIn(&Range{Space: space}) {
		if o.frozen != "" {
			return update.Frozen, fmt.Sprintf("an operation has failed on all daemons in %s; import into another space", o.whyFrozen())
		}
	}
	own := s.staging(space)
	switch {
	case x.Do == ExactCommit && s.overfillsSpace(own):
		return update.Full, s.spaceLimitText(space, own.size-own.machineSize)
	case x.Do == ExactCommit:
		why = s.whyInUse(own)
	case own == nil && len(s.stagings) == maxStagings:
		why = fmt.Sprintf("%d other exact imports are under way; try again later", maxStagings)
	default:
		why = s.whyNoRoom(space, x)
		outcome = update.Full
	}
	if why == "" {
		return update.Done, ""
	}
	return cmp.Or(outcome, update.Refused), why
}

// whyNoRoom returns why the data has no room for an import; empty: it has.
func (s *State) whyNoRoom(space string, x *ExactStep) string {
	switch {
	case x.Revision != 0 || x.Size <= s.limitOf(space):
	case !x.Machines || !s.isExempt(update.Log): // otherwise the commit checks the size of the other entries
		return s.spaceLimitText(space, x.Size)
	}
	used := s.bytes + x.Growth
	own := s.staging(space)
	if own != nil {
		used -= own.reserved
	}
	lacking := used + x.Size - s.limit
	if s.takesStoreRoom(space, used+x.Size-s.bytes) {
		return s.storeRoomText()
	}
	if lacking <= 0 {
		return ""
	}
	why := fmt.Sprintf("the space %q needs %s beside the present %s of all data, and DataLimit is %s; "+
		"raise DataLimit by at least %d MiB", space, sizeText(x.Size), sizeText(used), sizeText(s.limit), (lacking-1)>>20+1)
	if lacking <= int64(s.Size(space)) {
		why += s.Reader.Sprintf(", or first delete the old data, so that programs find the space empty: %s %q",
			advice.DeleteAll, space)
	}
	return why + s.stagedText(own)
}

// overfillsSpace reports whether the entries beside an import's exempt state machines exceed the limit of the space.
// The import may be nil.
func (s *State) overfillsSpace(g *staging) bool {
	isUnchecked := g != nil && g.machines && g.revision == 0 && s.isExempt(update.Log)
	return isUnchecked && g.size-g.machineSize > s.limitOf(g.space)
}

func (s *State) spaceLimitText(space string, size int64) string {
	return fmt.Sprintf("the file has %s for the space %q, but the limit of a space is %s; "+
		"move entries to another space", sizeText(size), space, sizeText(s.limitOf(space)))
}

// stagedText names an unfinished import that holds room, for the end of an error. It skips one import.
func (s *State) stagedText(skipped *staging) string {
	for _, g := range s.stagings {
		if g != skipped {
			return s.Reader.Sprintf(". An unfinished %s holds %s, until it ends or has stopped for %v",
				advice.ExactImport, sizeText(g.reserved), ExactPatience)
		}
	}
	return ""
}

// stage adds a batch if all its entries are valid, in order, and within the reserved room. So the commit cannot fail.
func (s *State) stage(g *staging, b batch) bool {
	t := g.tally
	for e := range b.all() {
		if e == nil || !t.follows(e) || !g.isValid(e, t.leases) {
			return false
		}
		if len(e.Value) > s.rules.mostStaged(g.isInStore(e)) {
			return false
		}
		t.add(g.space, e)
	}
	if t.size > g.reserved {
		return false
	}
	g.tally = t
	g.batches = append(g.batches, b)
	for e := range b.all() {
		s.prepareLease(g, e)
	}
	return true
}

func (g *staging) isInStore(e *ExactEntry) bool {
	return g.revision != 0 && e.Object == update.StoreMap
}

// isValid reports whether the space can have an entry. leases are those that the import grants.
func (g *staging) isValid(e *ExactEntry, leases []btree.LeaseID) bool {
	if e.Kind == 0 {
		hasTime := e.TTL > 0 && e.TTL <= e.Granted
		return g.revision != 0 && e.Lease != 0 && hasTime && len(e.Key)+len(e.Value) == 0
	}
	if g.isInStore(e) {
		return g.isValidInStore(e, leases)
	}
	if e.hasNumbers() || e.Lease != 0 || len(e.Value) > update.MaxValueOf(e.Kind) {
		return false
	}
	switch e.Kind {
	case update.Counter:
		return len(e.Key) == 0 && len(e.Value) == 8 && e.TTL == 0
	case update.Map:
		return update.IsKey(e.Key) && (e.TTL == 0 || !update.IsRoster(e.Object))
	case update.Log:
		return g.machines && update.IsKey(e.Key) && e.TTL == 0
	}
	return false
}

func (g *staging) isValidInStore(e *ExactEntry, leases []btree.LeaseID) bool {
	_, isGranted := slices.BinarySearch(leases, btree.LeaseID(e.Lease))
	switch {
	case e.Kind != update.Map, len(e.Key) == 0, len(e.Key) > MaxStoreKey, len(e.Value) > MaxLargeValue:
		return false
	case e.Lease != 0 && (!isGranted || e.TTL > 0):
		return false
	case !e.hasNumbers():
		return true
	}
	return min(e.Create, e.Version) >= 1 && e.Create <= e.Mod && e.Mod < g.revision
}

func (w *writer) stagings(s *State) {
	w.uint64(uint64(len(s.stagings)))
	for _, g := range s.stagings {
		step := ExactStep{Do: ExactBegin, ID: g.id, Size: g.reserved, Revision: g.revision, Machines: g.machines}
		w.string(g.space)
		w.string(string(step.Append(nil)))
		w.uint64(g.deadline)
		w.uint64(uint64(len(g.batches)))
		for _, b := range g.batches {
			w.uint64(b.at)
			w.uint64(uint64(len(b.entries)))
			w.share(b.entries)
		}
	}
}

func (r *joined) stagings(s *State) bool {
	for range r.count() {
		space := r.string()
		x, ok := ParseExactStep(r.take(r.count()))
		hasRoom := s.staging(space) == nil && len(s.stagings) < maxStagings
		if !ok || !hasRoom || (x.Revision != 0 && space != update.StoreSpace) {
			return false
		}
		s.beginExact(space, &x)
		g := s.staging(space)
		g.deadline = r.uvarint()
		for range r.count() {
			if !s.stage(g, batch{r.uvarint(), bytes.Clone(r.take(r.count()))}) {
				return false
			}
		}
	}
	return true
}
