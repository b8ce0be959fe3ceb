// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

// In an overload, the link of one member is full, and its callers have deadlines. A write counts only if its caller
// gets the answer in time.

const (
	overloadMbit  = 100
	overloadBytes = 16_000 // of a value
	callDeadline  = time.Second
	// overloadWarm lets the queues fill, and the first callers give up.
	overloadWarm = 3 * callDeadline
	// refusedPause is how long a caller rests after an error that has come before its deadline.
	refusedPause = 10 * time.Millisecond
)

var overloadCallers = []int{60, 300, 900}

func overloadRow(callers int) load {
	return load{what: fmt.Sprintf("%d callers with a deadline of %v", callers, callDeadline)}
}

// goodput has the calls that have ended in each second.
type goodput struct {
	Succeeded, Failed float64
	Refusal           string // the first error that has come before a deadline
}

// overload measures each system with each number of callers.
func (b *bench) overload(ctx context.Context, s setting) error {
	w, err := s.network()
	defer w.Remove()
	if err != nil {
		return err
	}
	for round := range b.o.rounds {
		for _, callers := range overloadCallers {
			for i := range b.o.systems {
				next := b.o.systems[(round+i)%len(b.o.systems)] // each goes first in turn
				b.Say("%v: round %d, %s, %d callers", s, round+1, next.name, callers)
				if err := b.overloadOnce(ctx, next, s, w, callers); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// overloadOnce has a new cluster, because abandoned calls would still fill the link in the next measurement.
func (b *bench) overloadOnce(ctx context.Context, of system, s setting, w *testcluster.Network, callers int) error {
	c, err := b.startCluster(ctx, of, s, w)
	defer c.stop()
	if err != nil {
		return err
	}
	if err := c.findLeader(ctx); err != nil {
		return c.explain(err)
	}
	command := fmt.Sprint("overload ", callers, " ", b.o.load)
	reports, err := run.Reports[goodput](ctx, programs(c.members[c.first:][:1]), command)
	if err != nil {
		return c.explain(err)
	}
	g, what := reports[0], overloadRow(callers).what
	b.r.add(inTime, what, s, c.name, g.Succeeded)
	b.r.add(notInTime, what, s, c.name, g.Failed)
	if g.Refusal != "" {
		b.Note("%s, %s: %s", c.name, what, g.Refusal)
	}
	return nil
}

// overload lets each caller put values, one after the other.
func (p *program) overload(ctx context.Context, callers int, d time.Duration) goodput {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var succeeded, failed atomic.Int64
	var refusal atomic.Pointer[error]
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			time.Sleep(callDeadline * time.Duration(i) / time.Duration(callers)) // so that they do not give up together
			for ctx.Err() == nil {
				began := time.Now()
				err := putInTime(ctx, p.store, p.keys[i%hotKeys:][:1])
				if err == nil {
					succeeded.Add(1)
					continue
				}
				failed.Add(1)
				if time.Since(began) < callDeadline-refusedPause && ctx.Err() == nil {
					refusal.CompareAndSwap(nil, &err)
					time.Sleep(refusedPause)
				}
			}
		})
	}
	time.Sleep(overloadWarm)
	succeeded.Store(0)
	failed.Store(0)
	began := time.Now()
	time.Sleep(d)
	seconds := time.Since(began).Seconds()
	g := goodput{Succeeded: float64(succeeded.Load()) / seconds, Failed: float64(failed.Load()) / seconds}
	if err := refusal.Load(); err != nil {
		g.Refusal = (*err).Error()
	}
	cancel()
	all.Wait()
	return g
}

// putInTime gives up at the deadline, also with a library that takes no context.
func putInTime(ctx context.Context, s store, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, callDeadline)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		if m, isPlain := s.(*raftMember); isPlain && m.forwarder == nil { // it can bound the wait for its queue
			done <- m.raft.Apply(encode(keys, value), callDeadline).Error()
			return
		}
		done <- s.put(ctx, keys, value)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
