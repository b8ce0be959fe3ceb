// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// Programs share keys, while others come, go and lose their daemons. No two work on a key at the same time.
func TestSplit(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		var mu sync.Mutex // guards all that follows
		r := rand.New(rand.NewPCG(1, 0))
		random := func(seconds int) time.Duration {
			mu.Lock()
			defer mu.Unlock()
			return time.Duration(r.IntN(seconds)) * time.Second
		}
		ctx, stop := context.WithCancel(t.Context())
		working := map[int]Share{}
		shares := 0
		all := make(chan error)
		resigned := errors.New("resigned")
		program := func(i int) {
			s := c.openAt(string(rune('a' + i%3)))
			defer s.Close()
			for ctx.Err() == nil {
				err := s.Split(ctx, "work", func(ctx context.Context, share Share) error {
					mu.Lock()
					for j, other := range working {
						if other.Count != share.Count || other.Rank == share.Rank {
							t.Errorf("OVERLAP: program %d has %+v, program %d has %+v", i, share, j, other)
						}
					}
					shares++
					working[i] = share
					mu.Unlock()
					defer func() {
						mu.Lock()
						defer mu.Unlock()
						delete(working, i)
					}()
					select {
					case <-ctx.Done():
						return ctx.Err()
					case <-time.After(random(60)):
						return resigned
					}
				})
				if !errors.Is(err, resigned) && !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
				time.Sleep(random(10))
			}
			all <- nil
		}
		for i := range 6 {
			go program(i)
		}
		for range 50 {
			i := int(random(3) / time.Second)
			c.silence(i, true)
			time.Sleep(random(10))
			c.silence(i, false)
			time.Sleep(random(20))
		}
		stop()
		for range 6 {
			<-all
		}
		if shares < 200 {
			t.Errorf("only %d shares", shares)
		}
	})
}

// A worker gives up its share beside an older one. It resumes if that one has crashed, and otherwise fails.
func TestSplitBesideOlderProgram(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, outcome := c.open(), make(chan error, 1)
		var works atomic.Bool
		go func() {
			outcome <- s.Split(t.Context(), "x", func(ctx context.Context, _ Share) error {
				works.Store(true)
				<-ctx.Done()
				works.Store(false)
				return nil
			})
		}()
		enter := func() (crash func()) {
			older, cable := c.openOverCable()
			older.keepSession()
			w := update.Write{Do: update.WriteEphemeral, Kind: update.Map, Object: update.SplitPrefix + "x", Key: "old",
				Value: []byte(`"0123"`)}
			must(t, second(older.transact(t.Context(), nil, []update.Write{w})))
			time.Sleep(time.Second)
			return cable.Pull
		}
		crash := enter()
		if works.Load() {
			t.Error("OVERLAP: a worker keeps its share beside an older one")
		}
		crash()
		time.Sleep(time.Minute)
		if !works.Load() {
			t.Error("the worker has not resumed")
		}
		enter()
		began, err := time.Now(), <-outcome
		wantText(t, err, `entry "old"`)
		wantText(t, err, "rebuild or stop that program")
		if !errors.Is(err, errors.ErrUnsupported) || time.Since(began) > 3*update.MinLease {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
