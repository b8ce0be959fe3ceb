// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The loop parks during the watchdog's last nap, so both notice the same stall.
func TestStallCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		reports := 0
		limit := func() time.Duration { return 100 * time.Millisecond }
		w := newWatchdog(limit, &stats, func(time.Duration) { reports++ })
		for range 2 {
			time.Sleep(time.Second)
			w.overslept(900 * time.Millisecond)
			time.Sleep(time.Millisecond)
			w.overslept(950 * time.Millisecond)
		}
		if reports != 2 || stats.Stalls() != 2 {
			t.Errorf("two stalls make %d reports, and count %d times", reports, stats.Stalls())
		}
	})
}

func TestWatchdog(t *testing.T) {
	var stats Stats
	stop, late := make(chan struct{}), make(chan time.Duration, 1)
	done := make(chan struct{})
	w := newWatchdog(func() time.Duration { return 0 }, &stats, func(d time.Duration) {
		select {
		case late <- d:
		default:
		}
	})
	go func() {
		defer close(done)
		// Every nap is a little too long for this limit.
		w.run(stop)
	}()
	if d := <-late; d <= 0 {
		t.Errorf("late by %v", d)
	}
	close(stop)
	<-done
	if stats.Stalls() == 0 || stats.LongestStall() <= 0 {
		t.Errorf("stalls %d, longest %v", stats.Stalls(), stats.LongestStall())
	}
}

// TestWatchdogRests: while the loop is idle the watchdog has no timer, and afterwards it watches again.
func TestWatchdogRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		var naps, lates atomic.Int64
		w := newWatchdog(func() time.Duration { naps.Add(1); return 100 * time.Millisecond }, &stats, func(time.Duration) { lates.Add(1) })
		stop := make(chan struct{})
		go w.run(stop)
		for range 3 {
			time.Sleep(time.Second + time.Millisecond)
			if n := naps.Load(); n < 10 {
				t.Errorf("%d naps in a second", n)
			}
			w.rest()
			time.Sleep(time.Second)
			naps.Store(0)
			time.Sleep(time.Minute)
			if n := naps.Load(); n != 0 {
				t.Errorf("%d naps in a minute of rest", n)
			}
			w.work()
			w.work()
		}
		w.rest()
		w.overslept(time.Second)
		if lates.Load() != 1 || stats.Stalls() != 1 || stats.LongestStall() != time.Second {
			t.Errorf("%d stalls, the longest of %v", stats.Stalls(), stats.LongestStall())
		}
		close(stop)
	})
}
