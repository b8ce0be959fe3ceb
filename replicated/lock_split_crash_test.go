// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testwire"
)

const splitLease = 3 * time.Second

// A crew runs workers of one split, and knows the shares of the living ones.
type crew struct {
	*cluster
	ctx  context.Context
	work sync.WaitGroup

	mu     sync.Mutex
	shares map[*testwire.Cable]Share
	served [60]time.Time // when each of some keys last had a living worker
	// interruptedAt is when a worker last crashed while it changed its share. Its reservation can keep the keys that
	// were orphaned then for one more lease.
	interruptedAt time.Time
}

func (c *crew) start() (cable *testwire.Cable, crash func()) {
	s, cable := c.openOverCable()
	alive, cancel := context.WithCancel(c.ctx)
	var changesShare atomic.Bool
	c.work.Go(func() {
		_ = s.Split(alive, "jobs", func(ctx context.Context, share Share) error {
			changesShare.Store(false)
			c.note(cable, share)
			<-ctx.Done()
			changesShare.Store(true)
			time.Sleep(20 * time.Millisecond)
			c.note(cable, Share{})
			return nil
		})
	})
	return cable, func() {
		if changesShare.Load() {
			c.mu.Lock()
			c.interruptedAt = time.Now()
			c.mu.Unlock()
		}
		cable.Pull()
		cancel()
	}
}

func (c *crew) note(worker *testwire.Cable, share Share) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.shares, worker)
	if share.Count == 0 {
		return
	}
	for _, other := range c.shares {
		if other.Count != share.Count || other.Rank == share.Rank {
			c.t.Errorf("OVERLAP: %+v and %+v", other, share)
		}
	}
	c.shares[worker] = share
}

// sample reports whether a worker has a share, and the longest time for which a key has been without a worker.
func (c *crew) sample(worker *testwire.Cable) (works bool, orphaned time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.served {
		for _, share := range c.shares {
			if key%share.Count == share.Rank {
				c.served[key] = time.Now()
			}
		}
		wait := time.Since(c.served[key])
		if c.interruptedAt.After(c.served[key]) {
			wait -= splitLease
		}
		orphaned = max(orphaned, wait)
	}
	return c.shares[worker].Count > 0, orphaned
}

// crashes describes the workers beside two healthy ones.
type crashes struct {
	looping    int // workers that crash after life, and restart after down
	life, down time.Duration
	lost       int // workers that crash before those, and never return
}

func TestSplitBesideCrashes(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, tc := range map[string]crashes{
		"every 2 s":            {looping: 1, life: time.Second, down: time.Second},
		"quick loop":           {looping: 1, life: 200 * time.Millisecond, down: 100 * time.Millisecond},
		"two loops":            {looping: 2, life: 2 * time.Second},
		"rolling restart":      {looping: 6, life: 12 * time.Second},
		"loop and a lost host": {looping: 1, life: 2 * time.Second, lost: 3},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range testseed.Of(t, 1, 20) {
				synctest.Test(t, func(t *testing.T) { splitBesideCrashes(t, seed, tc) })
			}
		})
	}
}

func splitBesideCrashes(t *testing.T, seed uint64, tc crashes) {
	const samples = 2000
	ctx, stop := context.WithCancel(t.Context())
	c := &crew{cluster: newCluster(t, 3), ctx: ctx, shares: map[*testwire.Cable]Share{}}
	defer c.work.Wait()
	defer stop()
	c.SetDelay(time.Duration(seed%10) * time.Millisecond)
	healthy, _ := c.start()
	c.start()
	for range tc.lost {
		_, crash := c.start()
		time.AfterFunc(9500*time.Millisecond, crash)
	}
	for i := range tc.looping {
		c.work.Go(func() {
			r := rand.New(rand.NewPCG(seed, uint64(i)))
			first := 11*time.Second + tc.life*time.Duration(i)/time.Duration(tc.looping)
			for wait := first; ctx.Err() == nil; wait = tc.life {
				_, crash := c.start()
				time.Sleep(wait + time.Duration(r.IntN(50))*time.Millisecond)
				crash()
				time.Sleep(tc.down)
			}
		})
	}
	time.Sleep(9 * time.Second)
	worked, longest := 0, time.Duration(0)
	for range samples {
		works, orphaned := c.sample(healthy)
		if works {
			worked++
		}
		longest = max(longest, orphaned)
		time.Sleep(20 * time.Millisecond)
	}
	t.Logf("a healthy worker has its share for %d %% of the time, and a key waits up to %v", 100*worked/samples, longest)
	limit := 2 * splitLease
	if tc.lost > 0 { // their entries end one by one, so a looping worker can still take the first vacant rank
		limit += splitLease
	}
	if worked < samples*8/10 || longest > limit {
		t.Errorf("WORKS: want 80 %% and %v", limit)
	}
}
