// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"fmt"
	"math"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// budgetInterval is how often an idle copy measures its budget, which other programs and the operator can change.
const budgetInterval = 5 * time.Second

// A budget is the capacity for a state machine's log and snapshots: their size plus the free bytes.
type budget struct {
	bytes int
	limit int // the setting that bounds it
}

// budget returns the last measurement, or else the size of a space.
func (r *replay) budget() budget {
	if b := r.measured.Load(); b != nil {
		return *b
	}
	return budget{bytes: update.SpaceBytes}
}

// usage is the size of a state machine in the data, without a snapshot under way.
type usage struct {
	snapshot, log int
	writer        uint64 // position of the last writer's entry
	isWriting     bool

	base, baseVersion uint64 // positions of the snapshot, and of the entry that describes it
}

func (f *machineCopy) usage() usage {
	f.mu.RLock()
	defer f.mu.RUnlock()
	r := f.replay
	return usage{
		snapshot: sizeOf(&r.base), log: r.bytes, writer: r.written, isWriting: r.writer != "",
		base: r.base.Position, baseVersion: r.baseVersion,
	}
}

// measureBeside updates the budget of the writer, which has stored so many bytes of the next snapshot. It returns the
// free capacity.
func (f *machineCopy) measureBeside(stored int) (free int, err error) {
	c, err := f.space.Capacity(f.space.ctx)
	if err != nil {
		return 0, err
	}
	u := f.usage()
	used := u.snapshot + u.log + stored
	f.replay.measured.Store(&budget{c.free + used, c.limit})
	return c.free, nil
}

// measure updates the budget, and reports whether it is exact. The pieces of a snapshot under way have an unknown
// size, so beside them the budget only rises.
func (f *machineCopy) measure() (isExact bool) {
	before := f.usage()
	c, err := f.space.Capacity(f.space.ctx)
	if err != nil || f.reach(f.space.ctx) != nil {
		return false
	}
	u := f.usage()
	if u.writer != before.writer || u.isWriting != before.isWriting {
		return false
	}
	b := budget{c.free + u.snapshot + u.log, c.limit}
	if u.isWriting {
		b.bytes = max(b.bytes, f.replay.budget().bytes)
	}
	f.replay.measured.Store(&b)
	return !u.isWriting
}

// noteGrowth asks for a measurement after each change of the size by MinLog, so small machines cost no requests. Only
// run calls it.
func (f *machineCopy) noteGrowth() {
	size := sizeOf(&f.replay.base) + f.replay.bytes
	if max(size-f.measuredAt, f.measuredAt-size) < f.replay.limits.MinLog {
		return
	}
	f.measuredAt = size
	f.startWatcher()
	inbox.Wake(f.grown)
}

func (f *machineCopy) startWatcher() { f.watching.Do(func() { f.spawn(f.watchBudget) }) }

// watchBudget keeps the budget and the warning about it up to date, until the copy stops.
func (f *machineCopy) watchBudget() {
	var swept usage // at the last removal of orphaned pieces
	for {
		select {
		case <-f.grown:
		case <-time.After(budgetInterval):
		case <-f.ended:
			return
		}
		if !f.measure() {
			continue
		}
		u := f.usage()
		mayHaveOrphans := u.writer != swept.writer || u.base != swept.base
		if mayHaveOrphans && f.replay.budget().warning(u.snapshot) != nil {
			swept = u
			f.dropOrphans(u)
			f.measure()
		}
		f.report(problemCapacity, f.replay.budget().warning(u.snapshot))
		f.maybeRetry()
		f.maybeBeginPostponed()
	}
}

// dropOrphans removes the pieces of crashed writers, unless a further snapshot has begun or ended since u.
func (f *machineCopy) dropOrphans(u usage) {
	f.space.insist(f.isIdleAt(u.baseVersion), []update.Write{f.dropPieces(u.base+1, math.MaxUint64)})
}

// warning returns an error if two snapshots of a size need three quarters of the budget.
func (b budget) warning(size int) error {
	most := max(b.bytes/2, 0)
	if size <= most/4*3 {
		return nil
	}
	return fmt.Errorf("its snapshot has %.1f MiB, and snapshots fail above about %.1f MiB; raise DataLimit",
		float64(size)/(1<<20), float64(most)/(1<<20))
}

// maybeRetry repeats a snapshot that did not fit once the budget has grown, so that the problem also ends in an idle
// program.
func (f *machineCopy) maybeRetry() {
	then := f.tooSmall.Load()
	if then == nil {
		return
	}
	b := f.replay.budget()
	hasGrown := b.limit > then.limit || b.bytes-then.bytes > max(f.replay.limits.MinLog, then.bytes/16)
	if hasGrown {
		f.startStoring(f.delegate)
	}
}

// noRoom is the error for a snapshot that does not fit. Writing a part of it would fill the data for other programs.
func (f *machineCopy) noRoom(bytes int) error {
	b := f.replay.budget()
	return FullError(fmt.Sprintf("a snapshot of at least %d MiB does not fit beside the last one and the log, "+
		"in the %d MiB that are left for the state machine; raise DataLimit", bytes>>20, max(b.bytes, 0)>>20))
}

// capacity says how far the state machines of a space can grow.
type capacity struct {
	free  int // bytes; negative above a lowered limit
	limit int // the limit that leaves them the least capacity
}

// Capacity asks the program's daemon, which asks no other. The result includes the program's finished writes.
func (s *Space) Capacity(ctx context.Context) (capacity, error) {
	p, err := s.read(ctx, update.Counter, update.CapacityName, "")
	p.mu.Lock()
	defer p.mu.Unlock()
	const most = math.MaxInt / 2 // so that a 32-bit program can add the size of a machine
	value := func(key string) int { return int(min(max(update.CounterValue(p.shown[key].value), -most), most)) }
	return capacity{value(update.CapacityFree), value(update.CapacityLimit)}, err
}
