// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwire"
)

// After changes of the ring, many open operations take effect, and only losses cause retransmissions.
func TestScout(t *testing.T) {
	const puts = 40
	value := strings.Repeat("x", update.MaxSharedBytes) // each operation has a frame of its own
	for name, row := range map[string]struct {
		loses      func(t frame.NativeType, n int) bool // the nth update or answer
		mostCopies int
	}{
		"nothing is lost": {func(frame.NativeType, int) bool { return false }, 2},
		"some updates":    {func(t frame.NativeType, n int) bool { return t == frame.NativeUpdate && n/5 == 6 }, 13},
		"all updates":     {func(t frame.NativeType, n int) bool { return t == frame.NativeUpdate && n <= puts }, puts + 2},
		"the scout, too":  {func(t frame.NativeType, n int) bool { return t == frame.NativeUpdate && n <= puts+2 }, puts + 4},
		"an answer":       {func(t frame.NativeType, n int) bool { return t == frame.NativeAnswer && n == 1 }, puts + 2},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				m := mapOf[string](t, c.open(), "m")
				must(t, m.Put(t.Context(), "first", ""))
				seen := map[frame.NativeType]int{}
				c.Set(func() {
					c.Daemons[0].Holds = []frame.NativeType{frame.NativeUpdate} // they wait, as in the daemon's queue
					c.Filter = func(f testwire.Frame) []testwire.Frame {
						if seen[f.Type]++; row.loses(f.Type, seen[f.Type]) {
							return nil
						}
						return []testwire.Frame{f}
					}
				})
				var all sync.WaitGroup
				for i := range puts {
					all.Go(func() {
						if err := m.Put(t.Context(), fmt.Sprint(i), value); err != nil {
							t.Errorf("OUTCOME: %v", err)
						}
					})
				}
				for range 2 {
					time.Sleep(10 * time.Millisecond)
					c.Change(func() {})
				}
				time.Sleep(10 * time.Millisecond)
				c.Set(func() { c.Daemons[0].Holds = nil })
				all.Wait()
				time.Sleep(time.Second)
				c.Set(func() {
					if copies := seen[frame.NativeUpdate] - puts; copies > row.mostCopies {
						t.Errorf("GOODPUT: %d retransmissions, want at most %d", copies, row.mostCopies)
					}
				})
				if n := c.Len("m"); n != puts+1 {
					t.Errorf("OUTCOME: the map has %d entries", n)
				}
			})
		})
	}
}

// A large update is no scout, because its second copy would stop a slow link for seconds.
func TestLargeUpdateIsNoScout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var link uplink
		c := newCluster(t, 1)
		_, m := link.open(t, c)
		must(t, m.Put(t.Context(), "first", ""))
		c.Set(func() {
			c.Filter = func(f testwire.Frame) []testwire.Frame {
				if f.Type == frame.NativeUpdate {
					return nil
				}
				return []testwire.Frame{f}
			}
		})
		var all sync.WaitGroup
		for i, size := range []int{10, 1e6, 1e6, 1e6, 1e6, 1e6} {
			all.Go(func() {
				if err := m.Put(t.Context(), fmt.Sprint(i), strings.Repeat("x", size)); err != nil {
					t.Errorf("put %d: %v", i, err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		link.perSecond.Store(400_000)
		link.carried.Store(0)
		c.Set(func() { c.Filter = nil })
		c.Change(func() {})
		all.Wait()
		time.Sleep(time.Minute)
		if n := link.carried.Load(); n > 5_100_000 {
			t.Errorf("the program has sent %d bytes to repeat five updates of 1 MB", n)
		}
	})
}
