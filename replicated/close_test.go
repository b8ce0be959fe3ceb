// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A program can close its space at any moment. Then all of its calls end soon, also if the daemons have failed.
func TestCloseAtAnyMoment(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 3), 30) {
		inCluster(t, 3, func(t *testing.T, c *cluster) {
			c.SetDelay(10 * time.Millisecond)
			calm := c.Disturb(seed)
			for range 5 {
				s := c.open()
				var calls sync.WaitGroup
				for range 6 {
					calls.Go(func() { callAll(t.Context(), s) })
				}
				time.Sleep(rand.N(8 * time.Second))
				begin := time.Now()
				s.Close()
				calls.Wait()
				if took := time.Since(begin); took > 8*time.Second {
					t.Errorf("the calls ended after %v", took)
				}
			}
			calm()
		})
	}
}

// callAll makes calls at random until the space is closed.
func callAll(ctx context.Context, s *Space) {
	m, err := OpenMap[int](ctx, s, "m")
	if err != nil {
		return
	}
	work := func(context.Context) error {
		time.Sleep(rand.N(time.Second / 2))
		return nil
	}
	hold := func(ctx context.Context, _ Token) error { return work(ctx) }
	add := func(n int) (int, error) { return n + 1, nil }
	key := func() string { return keys[rand.N(5)] }
	for !errors.Is(err, errClosed) {
		time.Sleep(rand.N(50 * time.Millisecond))
		err = []func() error{
			func() error { _, err := s.Counter("n").Add(ctx, 1); return err },
			func() error { _, err := s.Counter("n").Get(ctx); return err },
			func() error { _, err := m.All(ctx); return err },
			func() error { return m.PutAsync(ctx, key(), 1) },
			func() error { return m.PutEphemeral(ctx, key(), 1) },
			func() error { _, err := m.Update(ctx, key(), add); return err },
			func() error { return m.UpdateAsync(ctx, key(), add) },
			func() error { return s.Flush(ctx) },
			func() error { return s.Lock(ctx, "l", hold) },
			func() error { return s.Lead(ctx, "l", hold) },
			func() error { _, err := s.Leader(ctx, "l"); return err },
			func() error { return s.Split(ctx, "l", func(ctx context.Context, _ Share) error { return work(ctx) }) },
			func() error {
				return s.Transact(ctx, func(tx *Tx) error {
					n, _ := m.In(tx).Get(key())
					m.In(tx).Put(key(), n+1)
					return nil
				})
			},
			func() error {
				o, err := OpenMachine(ctx, s, "notes", newNotes)
				if err == nil {
					_, err = o.Do(ctx, "x")
				}
				return err
			},
		}[rand.N(14)]()
	}
}
