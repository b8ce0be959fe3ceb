// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// holdDuring takes a lock, and demands that the program keeps it while f runs.
func holdDuring(t *testing.T, s *replicated.Space, f func()) {
	t.Helper()
	err := s.TryLock(t.Context(), "l", func(context.Context, replicated.Token) error {
		f()
		return nil
	})
	if err != nil {
		t.Errorf("LOCK: %v; the status is %+v", err, s.Status())
	}
}

// A commit takes over a second among seven distant daemons. Programs stay at their daemon, and keep their locks, also
// while another daemon fails.
func TestLocksAtDistance(t *testing.T) {
	testlong.Test(t, "a long simulation")
	synctest.Test(t, func(t *testing.T) {
		c := Config{Delay: 150 * time.Millisecond}.Start(t, strings.Fields("a b c d e f g")...)
		for _, options := range [][]replicated.Option{nil, {replicated.WithLease(time.Second)}} {
			var dials atomic.Int64
			dial := client.WithDialFunc(func(ctx context.Context, network, address string) (net.Conn, error) {
				dials.Add(1)
				return c.dial(ctx, c.named("b"), network, address)
			})
			s := c.Open("b", "demo", append(options, replicated.WithClient(dial))...)
			dials.Store(0)
			holdDuring(t, s, func() {
				time.Sleep(30 * time.Second)
				if dials.Load() > 0 {
					t.Errorf("LOCK: the program has tried %d other daemons", dials.Load())
				}
				c.Pause("f")
				time.Sleep(30 * time.Second)
				c.Resume("f")
			})
		}
	})
}

// A short lease grows with the delay, and shrinks when the delay has ended. The program keeps its lock meanwhile.
func TestShortLeaseFollowsDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c"}
		c := Start(t, names...)
		s := c.Open("b", "demo", replicated.WithLease(time.Second))
		holdDuring(t, s, func() {
			for _, millis := range []time.Duration{40, 80, 150, 0} {
				for i, name := range names {
					next := names[(i+1)%len(names)]
					c.SetDelay(name, next, millis*time.Millisecond)
					c.SetDelay(next, name, millis*time.Millisecond)
				}
				time.Sleep(25 * time.Second)
				if lease := s.Status().Lease; (lease == time.Second) != (millis == 0) {
					t.Errorf("LOCK: the lease is %v at a delay of %d ms", lease, millis)
				}
			}
		})
	})
}

// The leases of a near ring grow before a distant daemon joins it, after a changed route or after a restart.
func TestDistantArrivalKeepsLocks(t *testing.T) {
	for seed := range testseed.Of(t, 2, 20) {
		synctest.Test(t, func(t *testing.T) {
			c := Config{Seed: seed}.Start(t, "a", "b", "c")
			lease := []time.Duration{time.Second, time.Hour}[seed/2%2]
			s := c.Open("b", "demo", replicated.WithLease(lease))
			holdDuring(t, s, func() {
				restarts := seed%2 == 1
				if restarts {
					c.Crash("c")
				}
				for _, near := range []string{"a", "b"} {
					c.SetDelay(near, "c", 150*time.Millisecond)
					c.SetDelay("c", near, 150*time.Millisecond)
				}
				if restarts {
					c.Restart("c")
				} else {
					time.Sleep(time.Minute)
				}
				time.Sleep(15 * time.Second)
				if s.Status().Lease <= 3*time.Second {
					t.Errorf("LOCK: the lease has not grown: %+v", s.Status())
				}
			})
		})
	}
}
