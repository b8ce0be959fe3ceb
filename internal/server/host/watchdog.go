// SPDX-License-Identifier: Apache-2.0

package host

import (
	"sync"
	"sync/atomic"
	"time"
)

// leastNap and mostNap bound how long the watchdog sleeps at a time.
const (
	leastNap = 10 * time.Millisecond
	mostNap  = time.Second
)

// stallReason explains a stall in the log.
const stallReason = "the process was paused, or the machine is overloaded; if this repeats, give the daemon more " +
	"CPU time. Without timers in the file, daemons wait longer for each other by themselves"

// watchdog notices when the process itself was stopped or starved. Then a lost token does not indicate a network fault,
// and the log should say so. The watchdog repeatedly sleeps for the duration limit. If it sleeps longer, the process
// did not run for the difference. So it notices each stall of twice the limit. While the loop is idle it rests, because
// its timer would cost more than all other work of an idle daemon. The loop then reports its own delays.
type watchdog struct {
	limit func() time.Duration
	// late is called for each stall longer than limit, which far exceeds the delays that other goroutines can cause.
	late  func(time.Duration)
	stats *Stats

	mu      sync.Mutex // guards the figures of stalls
	endedAt time.Time  // when the last counted stall ended
	resting atomic.Bool
	up      chan struct{}
}

func newWatchdog(limit func() time.Duration, stats *Stats, late func(time.Duration)) *watchdog {
	return &watchdog{limit: limit, late: late, stats: stats, up: make(chan struct{}, 1)}
}

// run watches until stop is closed.
func (w *watchdog) run(stop <-chan struct{}) {
	for {
		if w.resting.Load() {
			select {
			case <-stop:
				return
			case <-w.up:
			}
			continue
		}
		nap := min(max(w.limit(), leastNap), mostNap)
		before := time.Now()
		select {
		case <-stop:
			return
		case <-time.After(nap):
		}
		w.overslept(time.Since(before) - nap)
	}
}

// rest makes the watchdog sleep until the call of work. Until then the caller reports its own delays.
func (w *watchdog) rest() { w.resting.Store(true) }

// work ends rest.
func (w *watchdog) work() {
	w.resting.Store(false)
	select {
	case w.up <- struct{}{}:
	default: // it has not handled the previous call yet
	}
}

// overslept records that a wake-up was late by so much.
func (w *watchdog) overslept(over time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if int64(over) > w.stats.longestStall.Load() {
		w.stats.longestStall.Store(int64(over))
	}
	isNew := time.Since(w.endedAt) > w.limit() // the loop and the watchdog can notice the same stall
	if over > w.limit() && isNew {
		w.endedAt = time.Now()
		w.stats.stalls.Add(1)
		w.late(over)
	}
}
