// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// maxGoals bounds the memory for a copy that hangs. Further callers wait for the newest goal, and further updates join
// the newest span.
const maxGoals = 1024

// A progress counts the updates of a log that have arrived, and those that the copy has applied. A store must also have
// committed them. A reader that needs no pending update takes no lock, and needs no other goroutine.
type progress struct {
	arrived, applied atomic.Uint64
	oldest           atomic.Uint64 // the position of the first span; zero: there is none

	mu    sync.Mutex
	spans []backlogSpan  // of the updates that are not applied, in order
	goals []progressGoal // in rising order
}

// A backlogSpan has consecutive updates, none of which has an entry below a position.
type backlogSpan struct {
	updates  uint64 // the count after the last one
	position uint64
}

type progressGoal struct {
	updates uint64
	reached chan struct{}
}

// arrive counts an update whose first entry has a position, and returns the new count. A new copy of the log has the
// position 1, because it may belong to other data.
func (p *progress) arrive(position uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.spans)
	for n > 0 && p.spans[n-1].position >= position {
		n--
	}
	if n == maxGoals {
		n--
		position = p.spans[n].position
	}
	p.spans = append(p.spans[:n], backlogSpan{p.arrived.Load() + 1, position})
	p.oldest.Store(p.spans[0].position)
	return p.arrived.Add(1)
}

// appliedBelow returns a position below which the copy has applied all entries that are here.
func (p *progress) appliedBelow() uint64 {
	if oldest := p.oldest.Load(); oldest != 0 {
		return oldest
	}
	return math.MaxUint64
}

// isCurrent reports whether the copy has applied all updates that are here.
func (p *progress) isCurrent() bool {
	arrived := p.arrived.Load()
	return p.applied.Load() >= arrived
}

// pass returns a channel that closes when the copy has applied all updates that are here.
func (p *progress) pass() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	arrived := p.arrived.Load()
	last := len(p.goals) - 1
	if last >= 0 && (p.goals[last].updates == arrived || len(p.goals) == maxGoals) {
		p.goals[last].updates = arrived
		return p.goals[last].reached
	}
	reached := make(chan struct{})
	if p.applied.Load() >= arrived {
		close(reached)
	} else {
		p.goals = append(p.goals, progressGoal{arrived, reached})
	}
	return reached
}

// advance notes that the copy has applied so many updates.
func (p *progress) advance(updates uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied.Store(updates)
	n := 0
	for n < len(p.spans) && p.spans[n].updates <= updates {
		n++
	}
	p.spans = slices.Delete(p.spans, 0, n)
	if len(p.spans) > 0 {
		p.oldest.Store(p.spans[0].position)
	} else {
		p.oldest.Store(0)
	}
	for n = 0; n < len(p.goals) && p.goals[n].updates <= updates; n++ {
		close(p.goals[n].reached)
	}
	p.goals = slices.Delete(p.goals, 0, n)
}
