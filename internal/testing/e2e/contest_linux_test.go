// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// A tally has the outcomes of the additions that some programs make to one counter.
type tally struct {
	c        *cluster
	counters []*replicated.Counter // of each program
	writes   []*pulse              // the acknowledged additions of each program
	values   sync.Map              // their results
	unknown  atomic.Int64
}

// enlist adds a program.
func (k *tally) enlist(counter *replicated.Counter) {
	k.counters, k.writes = append(k.counters, counter), append(k.writes, &pulse{})
}

// add lets program i make an addition. It reports whether the addition may have taken effect.
func (k *tally) add(ctx context.Context, i int) bool {
	n, err := k.counters[i].Add(ctx, 1)
	switch {
	case err == nil:
		k.writes[i].note()
		if _, isTwice := k.values.LoadOrStore(n, true); isTwice {
			k.c.t.Errorf("two updates made the counter %d", n)
		}
	case errors.Is(err, replicated.ErrUnknown):
		k.unknown.Add(1)
	default:
		k.c.t.Logf("an update of program %d has failed: %v", i, err)
		return false
	}
	return true
}

// awaitMore waits until each program from the first one on has n more acknowledged additions.
func (k *tally) awaitMore(n, first int, limit time.Duration) {
	k.c.t.Helper()
	since := time.Now()
	for i, writes := range k.writes[first:] {
		k.c.within(limit, 5*time.Millisecond, func() string {
			times, _ := writes.read()
			hasMore := len(times) >= n && times[len(times)-n].After(since)
			return unless(hasMore, fmt.Sprint("no writes of program ", first+i))
		})
	}
}

// verify checks that each program reads all acknowledged additions. The additions must have ended.
func (k *tally) verify() {
	t := k.c.t
	var acked int64
	for _, writes := range k.writes {
		times, _ := writes.read()
		acked += int64(len(times))
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i, counter := range k.counters {
		n, err := counter.Get(ctx)
		if err != nil || n < acked || n > acked+k.unknown.Load() {
			t.Errorf("program %d reads %d (%v), want %d and at most %d more", i, n, err, acked, k.unknown.Load())
		}
	}
	t.Logf("%d acknowledged updates, %d unknown", acked, k.unknown.Load())
}

// A contest has a program at each of some daemons. All add to one counter, and want one lock. A holder keeps the lock
// until it loses it. No program moves to another daemon, so each one suffers the faults of its own.
type contest struct {
	tally
	stop func()

	mu    sync.Mutex
	terms []lockTerm
}

// A lockTerm is the time for which a program holds the lock.
type lockTerm struct {
	ctx   context.Context
	at    *daemon
	token replicated.Token
}

// onlyAt keeps a program from moving to another daemon.
func onlyAt(d *daemon) replicated.Option {
	return replicated.WithClient(client.WithDialFunc(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", d.socket())
	}))
}

// startContest starts the programs, which pause after each addition. It waits until all work.
func (c *cluster) startContest(pause time.Duration, at ...*daemon) *contest {
	c.t.Helper()
	k := &contest{tally: tally{c: c}}
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	k.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(k.stop)
	for _, d := range at {
		opening, end := context.WithTimeout(ctx, time.Minute)
		s := c.open(opening, "unix:"+d.socket(), "contest", onlyAt(d))
		end()
		k.enlist(s.Counter("n"))
		running.Go(func() { k.compete(ctx, s, d) })
	}
	for i := range at {
		running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(pause) {
				k.add(ctx, i)
			}
		})
	}
	k.awaitWrites()
	k.awaitHolder(nil)
	return k
}

func (k *contest) compete(ctx context.Context, s *replicated.Space, at *daemon) {
	for ctx.Err() == nil {
		err := s.Lock(ctx, "l", func(held context.Context, token replicated.Token) error {
			k.begin(lockTerm{held, at, token})
			<-held.Done()
			return nil
		})
		if ctx.Err() == nil && !errors.Is(err, replicated.ErrLost) {
			k.c.t.Errorf("the lock at %s: %v", at.name, err)
			return
		}
	}
}

// begin records a term, and checks that the previous one has ended.
func (k *contest) begin(term lockTerm) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.terms) > 0 {
		last := k.terms[len(k.terms)-1]
		if last.ctx.Err() == nil {
			k.c.t.Errorf("the programs at %s and %s both hold the lock", last.at.name, term.at.name)
		}
		if term.token <= last.token {
			k.c.t.Errorf("the token %v follows %v", term.token, last.token)
		}
	}
	k.terms = append(k.terms, term)
}

// awaitHolder waits until a program holds the lock at a daemon other than except, and returns its term.
func (k *contest) awaitHolder(except *daemon) (term lockTerm) {
	k.c.t.Helper()
	k.c.eventually(func() string { // after a bootstrap, locks can wait for 22 s
		k.mu.Lock()
		defer k.mu.Unlock()
		if len(k.terms) == 0 {
			return "no program has got the lock"
		}
		term = k.terms[len(k.terms)-1]
		if term.ctx.Err() != nil || term.at == except {
			return "no program has followed the holder at " + term.at.name
		}
		return ""
	})
	return term
}

// awaitWrites waits for ten more acknowledged additions of each program.
func (k *contest) awaitWrites() {
	k.c.t.Helper()
	k.awaitMore(10, 0, 20*time.Second)
}

// finish stops the programs, and checks that each daemon has all acknowledged additions.
func (k *contest) finish() {
	k.c.t.Helper()
	k.awaitWrites()
	k.stop()
	k.verify()
}
