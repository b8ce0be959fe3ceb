// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/replicated"
)

// TestAllDaemonsKilled kills all daemons at once while programs update replicated data, or stops them in order. After
// the next start, every acknowledged update is there, and no update counts twice.
func TestAllDaemonsKilled(t *testing.T) {
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) { killAll(t, durability) })
	}
}

func killAll(t *testing.T, durability string) {
	c := newCluster(t, 3)
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3", "EVENSONG_DATA_DURABILITY=" + durability}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	open := func() (s *replicated.Space) {
		c.within(30*time.Second, 10*time.Millisecond, func() string {
			one, end := context.WithTimeout(ctx, 30*time.Second)
			defer end()
			var err error
			s, err = replicated.Open(one, sockets(c.daemons, 0), "kills")
			return unless(err == nil, fmt.Sprint(err))
		})
		return s
	}
	cycles := number(t, "EVENSONG_E2E_CYCLES", 5)
	var acked, unknown atomic.Int64
	var slowest time.Duration
	for range cycles {
		c.start(c.daemons...)
		begin := time.Now()
		s := open()
		n, err := s.Counter("n").Get(ctx)
		if n < acked.Load() || n > acked.Load()+unknown.Load() || err != nil {
			c.logTails()
			t.Fatalf("the counter is %d (%v); %d updates are acknowledged, %d unknown", n, err, acked.Load(), unknown.Load())
		}
		slowest = max(slowest, time.Since(begin))
		acked.Store(n)
		unknown.Store(0)
		run, stop := context.WithCancel(ctx)
		var work sync.WaitGroup
		for range 8 {
			work.Go(func() {
				for run.Err() == nil {
					if _, err := s.Counter("n").Add(run, 1); err == nil {
						acked.Add(1)
					} else if errors.Is(err, replicated.ErrUnknown) {
						unknown.Add(1)
					}
				}
			})
		}
		time.Sleep(300 * time.Millisecond)
		for _, d := range c.daemons {
			if durability == "disk" {
				d.signal(syscall.SIGKILL)
			} else {
				d.signal(syscall.SIGTERM)
			}
		}
		for _, d := range c.daemons {
			<-d.proc.Ended
		}
		stop()
		work.Wait()
		s.Close()
	}
	if acked.Load() < int64(cycles) {
		t.Errorf("%d updates in %d cycles", acked.Load(), cycles)
	}
	t.Logf("%d cycles, %d updates; at most %v from the start of the daemons to the first read", cycles, acked.Load(), slowest)
}
