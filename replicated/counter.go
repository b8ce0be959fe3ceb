// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"fmt"
	"sync/atomic"

	"evensong/internal/proto/update"
)

// Counter is a number that all programs of a space share. It starts at zero. All methods may be called concurrently.
type Counter struct {
	space      *Space
	name       string
	generation int // of the data
}

// Counter returns the counter with the given name. It returns at once. A counter that no program has changed is zero. A
// name has 1 to 255 bytes of UTF-8, without '/' and control characters.
func (s *Space) Counter(name string) *Counter {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Counter{s, name, s.generation}
}

func (c *Counter) check() error {
	c.space.mu.Lock()
	defer c.space.mu.Unlock()
	if c.generation != c.space.generation {
		return errReplaced
	}
	return update.CheckName(c.name)
}

func (c *Counter) operation(delta int64) *operation {
	op := c.space.newOperation()
	op.verb, op.name, op.delta = add, c.name, delta
	op.err = op.wrap(c.check())
	return op
}

// Add adds delta, which may be negative, and returns the new value. If the counter exceeds the range of an int64, it
// wraps around.
func (c *Counter) Add(ctx context.Context, delta int64) (int64, error) {
	op := c.operation(delta)
	if err := c.space.do(ctx, op); err != nil {
		return 0, err
	}
	n := update.CounterValue(op.answer.value)
	c.space.recycle(op)
	return n, nil
}

// AddAsync is like Add, but does not wait for the answer. [Space.Flush] waits for it. An error means that the update
// was not accepted.
func (c *Counter) AddAsync(ctx context.Context, delta int64) error {
	return c.space.beginAsync(ctx, c.operation(delta))
}

// Get returns the value. It includes all updates, of any program, that ended before the call began.
func (c *Counter) Get(ctx context.Context) (int64, error) {
	n, err := c.get(ctx)
	if err != nil {
		err = fmt.Errorf("read counter %q: %w", c.name, err)
	}
	return n, err
}

func (c *Counter) get(ctx context.Context) (int64, error) {
	s := c.space
	if err := c.check(); err != nil {
		return 0, err
	}
	// A copy for this call alone. The daemon gives one that is as new as all frames that the program has seen.
	v := &count{}
	o := &object{contents: v, kind: update.Counter, name: c.name}
	err := s.latest(ctx, o)
	if err != nil {
		return 0, err
	}
	defer s.drop(o, errClosed)
	err = s.open(ctx, o)
	return v.value.Load(), err
}

// count is the contents of a counter.
type count struct{ value atomic.Int64 }

func (c *count) Begin()                                {} // the old value stays until the new one is here
func (c *count) Set(_, value []byte, _ uint64, _ bool) { c.value.Store(update.CounterValue(value)) }
func (c *count) Show()                                 {}
func (c *count) Stop(error)                            {}
