// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// Without a majority, errors say which daemons to start. The reason stays while the program looks for a better daemon,
// and an error has it too if its context ends first.
func TestReasonOfOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		s := c.Open("c", "demo")
		c.Partition("c")
		for _, limit := range []time.Duration{2 * time.Second, time.Minute} {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			start := time.Now()
			_, err := replicated.OpenMachine(ctx, s, "bank", NewBank)
			if err == nil || !strings.Contains(err.Error(), "start a, b") || strings.Contains(err.Error(), "transaction") || errors.Is(err, replicated.ErrNoMajority) == errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("the error within %v: %v", limit, err)
			}
			if waited := time.Since(start); waited > min(limit, 6*time.Second) {
				t.Errorf("the error took %v", waited)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		err := s.Lock(ctx, "l", func(context.Context, replicated.Token) error { return nil })
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "start a, b") {
			t.Errorf("the error of a lock: %v", err)
		}
	})
}

// Daemons crash, pause and lose the network while programs take a lock, lead and share work. Only one program at a time
// has each of them. In the end, all programs get them.
func TestLocksOfDaemons(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 1, 3) {
		scenario.Run(t, scenario.Config{Seed: seed}, func(c *scenario.Scenario) {
			t := c.T
			c.Start("a", "b", "c")
			ctx, stop := context.WithCancel(t.Context())
			type holder struct {
				ctx   context.Context
				token replicated.Token
			}
			var mu sync.Mutex // guards the maps
			latest := map[string]holder{}
			count := map[string]int{}
			hold := func(what string) func(context.Context, replicated.Token) error {
				return func(ctx context.Context, token replicated.Token) error {
					mu.Lock()
					if last := latest[what]; last.ctx != nil && last.ctx.Err() == nil || token <= last.token {
						t.Errorf("DATA-8: %s: token %d while or after the holder of %d", what, token, last.token)
					}
					latest[what] = holder{ctx, token}
					count[what]++
					mu.Unlock()
					select {
					case <-ctx.Done():
					case <-time.After(rand.N(2 * time.Second)):
					}
					return ctx.Err()
				}
			}
			type worker struct {
				ctx   context.Context
				share replicated.Share
			}
			workers := map[int]worker{}
			done := make(chan bool)
			for i := range 4 {
				s := c.Open(c.Hosts[i%3], "demo")
				work := func(ctx context.Context, share replicated.Share) error {
					mu.Lock()
					for j, w := range workers {
						if j != i && w.ctx.Err() == nil && (w.share.Count != share.Count || w.share.Rank == share.Rank) {
							t.Errorf("OVERLAP: programs %d and %d have %+v and %+v", i, j, share, w.share)
						}
					}
					count["split"]++
					workers[i] = worker{ctx, share}
					mu.Unlock()
					<-ctx.Done()
					return ctx.Err()
				}
				for _, call := range []func() error{
					func() error { return s.Lock(ctx, "l", hold("lock")) },
					func() error { return s.Lead(ctx, "l", hold("lead")) },
					func() error { return s.Split(ctx, "l", work) },
				} {
					go func() {
						for ctx.Err() == nil {
							if err := call(); err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, replicated.ErrLost) {
								t.Error(err)
							}
						}
						done <- true
					}()
				}
			}
			c.StrikeAndHeal(8, 8*time.Second)
			time.Sleep(10 * time.Second)
			mu.Lock()
			if len(workers) != 4 || count["lock"] < 20 || count["lead"] < 20 || count["split"] < 4 {
				t.Errorf("%d workers, %v", len(workers), count)
			}
			for i, w := range workers {
				if w.ctx.Err() != nil || w.share.Count != 4 {
					t.Errorf("program %d has no share in the end: %+v", i, w.share)
				}
			}
			mu.Unlock()
			stop()
			for range 12 {
				<-done
			}
		})
	}
}
