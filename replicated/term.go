// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"sync/atomic"
	"time"
)

// A term is the context of a function that holds a lock, leads or has a share. It ends at a certain time, unless it is
// extended before. Each call of Done and Err reads the clock. So a program that was paused learns of the end from
// its first check of the context, even if no timer has run yet.
//
// The monotonic clock stops while a machine is suspended. So the term also ends when the wall clock passes its time.
type term struct {
	context.Context
	cancel context.CancelCauseFunc
	until  atomic.Pointer[time.Time]
	wall   atomic.Int64 // until by the wall clock, in nanoseconds
	over   atomic.Bool  // it has ended by itself, also if the caller's context had ended before
}

func newTerm(ctx context.Context, until time.Time) *term {
	t := &term{}
	t.Context, t.cancel = context.WithCancelCause(ctx)
	t.extend(until)
	return t
}

func (t *term) extend(until time.Time) {
	t.until.Store(&until)
	t.wall.Store(until.UnixNano())
}

// end ends the term forever.
func (t *term) end() {
	t.over.Store(true)
	t.cancel(ErrLost)
}

// holds reports whether the term continues.
func (t *term) holds() bool {
	now := time.Now()
	if !t.over.Load() && (!now.Before(*t.until.Load()) || now.UnixNano() >= t.wall.Load()) {
		t.end()
	}
	return !t.over.Load()
}

// Done implements [context.Context].
func (t *term) Done() <-chan struct{} {
	t.holds()
	return t.Context.Done()
}

// Err implements [context.Context].
func (t *term) Err() error {
	t.holds()
	return t.Context.Err()
}
