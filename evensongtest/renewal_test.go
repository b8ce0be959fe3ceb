// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// keepLock waits for a lock. The result ends when the program loses it.
func keepLock(t *testing.T, s *replicated.Space, name string) context.Context {
	t.Helper()
	got := make(chan context.Context, 1)
	go func() {
		_ = s.Lock(t.Context(), name, func(ctx context.Context, _ replicated.Token) error {
			got <- ctx
			<-ctx.Done()
			return nil
		})
	}()
	select {
	case ctx := <-got:
		return ctx
	case <-time.After(time.Minute):
		t.Fatal("no lock")
		return nil
	}
}

// Programs keep short leases while they write for several times as long.
func TestWritesKeepLocks(t *testing.T) {
	testlong.Test(t, "large data")
	for _, r := range []struct{ programs, puts, bytes int }{{1, 300, 100_000}, {6, 80, 100_000}, {20, 2, 1_000_000}} {
		synctest.Test(t, func(t *testing.T) {
			c := Config{Delay: 15 * time.Millisecond}.Start(t, "a", "b", "c")
			var programs sync.WaitGroup
			begin := make(chan struct{})
			value := strings.Repeat("x", r.bytes)
			for i := range r.programs {
				s := c.Open("a", fmt.Sprint("shop", i), replicated.WithLease(time.Second))
				lock := keepLock(t, s, "job")
				m := openMap[string](t, s, "m")
				programs.Go(func() {
					<-begin
					for range r.puts {
						_ = m.PutAsync(t.Context(), "k", value) // Flush has the errors
					}
					err := s.Flush(t.Context())
					if err != nil || lock.Err() != nil {
						t.Errorf("%+v: writes: %v; lock: %v", r, err, lock.Err())
					}
				})
			}
			began := time.Now()
			close(begin)
			programs.Wait()
			t.Logf("%+v: %v", r, time.Since(began))
		})
	}
}

// A delay that has passed does not lengthen the failover of a lock.
func TestLockFailoverAfterSpike(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		setAll := func(delay time.Duration) {
			for _, l := range []string{"ab", "ba", "ac", "ca", "bc", "cb"} {
				c.SetDelay(l[:1], l[1:], delay)
			}
		}
		holder, next := c.Open("c", "shop"), c.Open("a", "shop")
		first := keepLock(t, holder, "job")
		time.Sleep(3 * time.Second)
		setAll(300 * time.Millisecond)
		time.Sleep(2 * time.Second)
		setAll(0)
		time.Sleep(10 * time.Second)
		if first.Err() != nil {
			first = keepLock(t, holder, "job")
		}
		began := time.Now()
		c.Partition("c")
		keepLock(t, next, "job")
		took := time.Since(began)
		if took > 4500*time.Millisecond || first.Err() == nil {
			t.Errorf("the lock has passed on after %v; the first holder has %v", took, first.Err())
		}
	})
}
