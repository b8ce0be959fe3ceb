// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/replicated"
)

// Writers put their own keys, and read them at once through the pages of the other daemons. Meanwhile daemons hang, for
// less and for more than a lease. The last daemon is of the previous release.
func TestLocalReadsBesideWrites(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.daemons[2].bin = previous(t)
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3"}
		d.start()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	var copies []*replicated.Map[int64]
	for _, d := range c.daemons {
		copies = append(copies, openHistories(ctx, t, "unix:"+d.socket(), []replicated.Option{replicated.WithLatest()}))
	}
	var reads atomic.Int64
	for i := range 2 * len(copies) {
		work.Go(func() { reads.Add(writeAndRead(ctx, t, fmt.Sprint("key", i), copies[i%len(copies)], copies)) })
	}
	r := rand.New(rand.NewPCG(uint64(number(t, "EVENSONG_E2E_SEED", 1)), 1))
	for range number(t, "EVENSONG_E2E_HISTORIES", 5) {
		d := c.daemons[r.IntN(len(c.daemons))]
		time.Sleep(300 * time.Millisecond)
		d.hold()
		time.Sleep(time.Duration(1<<r.IntN(11)) * time.Millisecond)
		d.resume()
	}
	cancel()
	work.Wait()
	t.Logf("%d reads", reads.Load())
	if reads.Load() == 0 {
		t.Error("no read was answered")
	}
}

// writeAndRead counts a key up until ctx ends, and looks for each value in all copies. It returns the answered reads.
func writeAndRead(ctx context.Context, t *testing.T, key string, own *replicated.Map[int64],
	copies []*replicated.Map[int64]) (reads int64) {
	for n := int64(1); ctx.Err() == nil; n++ {
		if own.Put(ctx, key, n) != nil {
			continue
		}
		for _, m := range copies {
			soon, cancel := context.WithTimeout(ctx, 5*time.Millisecond) // its daemon may hang
			got, err := m.Get(soon, key)
			cancel()
			if err != nil && !errors.Is(err, replicated.ErrNotFound) {
				continue
			}
			reads++
			if got != n {
				t.Errorf("DATA-10: %s is %d after the put of %d", key, got, n)
				return reads
			}
		}
	}
	return reads
}
