// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"slices"
	"sync"
	"sync/atomic"
)

// maxGoals bounds the memory of callers that have left a hung store. Further callers wait for the newest goal.
const maxGoals = 1024

// A progress counts the updates of a log that have arrived, and those that the store has committed. A reader compares
// the two numbers, and needs no other goroutine if they are equal.
type progress struct {
	arrived, committed atomic.Uint64

	mu    sync.Mutex
	goals []progressGoal // in rising order
}

type progressGoal struct {
	updates uint64
	reached chan struct{}
}

// isCurrent reports whether the store has committed all updates that are here.
func (p *progress) isCurrent() bool {
	arrived := p.arrived.Load()
	return p.committed.Load() >= arrived
}

// pass returns a channel that closes when the store has committed all updates that are here.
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
	if p.committed.Load() >= arrived {
		close(reached)
	} else {
		p.goals = append(p.goals, progressGoal{arrived, reached})
	}
	return reached
}

// commit notes that the store has committed so many updates.
func (p *progress) commit(updates uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.committed.Store(updates)
	n := 0
	for ; n < len(p.goals) && p.goals[n].updates <= updates; n++ {
		close(p.goals[n].reached)
	}
	p.goals = slices.Delete(p.goals, 0, n)
}
