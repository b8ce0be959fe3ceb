// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"evensong/internal/shared/statecodec"
)

// A snapshot has only the fields of its writer's type. So programs with different types choose the writer.

// A loss counts the fields that the snapshots of a program lack.
type loss struct {
	stored  int // of the last snapshot
	running int // of the types of all copies
}

// losses returns the loss of each state type, by its text. A program that lists no fields may have the stored ones.
func (r *replay) losses() map[string]loss {
	if r.fields.stateText == "" {
		return nil
	}
	types := map[string]statecodec.Outline{r.fields.stateText: r.fields.state}
	for _, m := range r.members {
		if types[m.State] == nil {
			types[m.State] = statecodec.ParseOutline(m.State)
		}
	}
	losses := map[string]loss{}
	for text, outline := range types {
		l := loss{stored: len(outline.Lacks(r.fields.stored))}
		for _, other := range types {
			l.running += len(outline.Lacks(other))
		}
		if outline == nil {
			l.running = math.MaxInt
		}
		losses[text] = l
	}
	return losses
}

// bestWriters returns the programs whose snapshots lose least. The order is total, so some program may always write.
func (r *replay) bestWriters(programs []string) []string {
	if len(programs) <= 1 {
		return programs
	}
	losses := r.losses()
	lossOf := func(name string) loss {
		if name == r.self {
			return losses[r.fields.stateText]
		}
		return losses[r.members[name].State]
	}
	best := slices.MinFunc(programs, func(a, b string) int {
		x, y := lossOf(a), lossOf(b)
		return cmp.Or(cmp.Compare(x.stored, y.stored), cmp.Compare(x.running, y.running))
	})
	return slices.DeleteFunc(programs, func(name string) bool { return lossOf(name) != lossOf(best) })
}

// isAlike reports whether a program has the types and the version of this one.
func (r *replay) isAlike(name string) bool {
	return r.members[name].Shape == r.shape
}

func (r *replay) alikeOf(programs []string) []string {
	return slices.DeleteFunc(slices.Clone(programs), func(name string) bool { return !r.isAlike(name) })
}

// donors returns the programs that a new copy asks for a snapshot: the best writers, and of these preferably those with
// its shape. If the best writers lack fields of this program, empty and dropped fields are no reason to prefer them.
func (r *replay) donors() []string {
	own := &r.fields
	candidates := r.bestWriters(r.others())
	if len(candidates) == 0 {
		return nil
	}
	alike := r.alikeOf(candidates)
	needsMore := len(statecodec.ParseOutline(r.members[candidates[0]].State).Lacks(own.state)) > 0
	if needsMore {
		alike = r.alikeOf(r.others())
	}
	if len(alike) > 0 {
		return alike
	}
	return candidates
}

// betterWriters returns the programs that should write the snapshots in place of this one.
func (r *replay) betterWriters() []string {
	best := r.bestWriters(append(r.others(), r.self))
	if slices.Contains(best, r.self) {
		return nil
	}
	return best
}

// donorsLose reports whether a donor's snapshot would drop more stored fields than this program's.
func (r *replay) donorsLose() bool {
	donors, losses := r.donors(), r.losses()
	return len(donors) > 0 && losses[r.members[donors[0]].State].stored > losses[r.fields.stateText].stored
}

// witnesses returns the programs whose report can confirm a replay. Programs with another shape qualify only if their
// snapshot could lose values: stored ones, or those that an alike program has computed.
func (r *replay) witnesses() []string {
	alike := r.alikeOf(r.others())
	mayLose := r.donorsLose() || r.hasAlikeSender
	if len(alike) > 0 || !mayLose {
		return alike
	}
	return r.donors()
}

// delegate begins a snapshot: by another program if that keeps more fields, and otherwise by this one. If the others
// fail, the log grows until it refuses operations, because only they know whether their further fields have values.
func (f *machineCopy) delegate() {
	ctx, r := f.space.ctx, f.replay
	base := f.usage().baseVersion
	l, err := f.logState(ctx)
	if err == nil {
		isStored := func() bool { return r.baseVersion != base }
		err = f.obtainSnapshot(ctx, patience{awaitTime, l.patience()}, isStored, r.betterWriters)
	}
	l, _ = f.logState(ctx) // after an error, the log does not count as crowded
	if errors.Is(err, errNoSnapshot) && (l.isCrowded() || errors.Is(err, ErrFull)) {
		f.noteFailure(fmt.Errorf("%w, and this program's type lacks fields of the other copies; check the logs of "+
			"those programs, or stop them", err))
	}
	if errors.Is(err, errNoPeer) {
		f.claimAfter(base)
		return
	}
	f.stopStoring()
}
