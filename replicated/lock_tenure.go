// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"sync/atomic"
	"time"
)

// A tenure is the context of a function that holds a lock, leads or has a share. It ends at a certain time, unless it
// is extended before. Each call of Done and Err reads the clock. So a program that was paused learns of the end from
// its first check of the context, even if no timer has run yet.
//
// The monotonic clock stops while a machine is suspended. So the tenure also ends when the wall clock passes its time.
type tenure struct {
	context.Context
	cancel context.CancelCauseFunc
	until  atomic.Pointer[time.Time]
	wall   atomic.Int64 // until by the wall clock, in nanoseconds
	over   atomic.Bool  // it has ended by itself, also if the caller's context had ended before
}

func newTenure(ctx context.Context, until time.Time) *tenure {
	t := &tenure{}
	t.Context, t.cancel = context.WithCancelCause(ctx)
	t.extend(until)
	return t
}

func (t *tenure) extend(until time.Time) {
	t.until.Store(&until)
	t.wall.Store(until.UnixNano())
}

// HeldUntil returns when the tenure ends, unless it is extended. "evensong lock" passes that time to another process,
// which ends the command if this process is stopped.
func (t *tenure) HeldUntil() time.Time { return *t.until.Load() }

// end ends the tenure forever.
func (t *tenure) end() {
	t.over.Store(true)
	t.cancel(ErrLost)
}

// holds reports whether the tenure continues.
func (t *tenure) holds() bool {
	now := time.Now()
	if !t.over.Load() && (!now.Before(*t.until.Load()) || now.UnixNano() >= t.wall.Load()) {
		t.end()
	}
	over := t.over.Load()
	if over {
		t.cancel(ErrLost) // another goroutine may be in the middle of end
	}
	return !over
}

// Done implements [context.Context].
func (t *tenure) Done() <-chan struct{} {
	t.holds()
	return t.Context.Done()
}

// Err implements [context.Context].
func (t *tenure) Err() error {
	t.holds()
	return t.Context.Err()
}
