// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"
)

// A host inside a program measures how long a goroutine that wakes up waits for Go's scheduler. The loop has the same
// wait, but cannot measure it, because it does not know when a datagram has arrived. See docs/protocol/delay.md.

const (
	// calmSampling is the time between two samples, and crowdedSampling that time after a crowded one.
	calmSampling    = 250 * time.Millisecond
	crowdedSampling = 20 * time.Millisecond
	// crowdedWait is half of the time after which Go preempts a goroutine.
	crowdedWait = 5 * time.Millisecond
	// crowdedSamples in a row raise GOMAXPROCS. A garbage collection or a burst of short goroutines ends sooner.
	crowdedSamples = 3
	// spareProcs are for the loop, the goroutine that applies updates, and the program's callers.
	spareProcs = 4
	// lowerAfter is how long half of GOMAXPROCS must be enough before the host halves it.
	lowerAfter = 5 * time.Second
)

// A SchedulerSample describes one wake-up of a goroutine.
type SchedulerSample struct {
	Wait   time.Duration // from the time of its timer until it ran
	Demand int           // goroutines that run or could run, including the one that measures
	Procs  int           // GOMAXPROCS
}

// IsCrowded reports whether other goroutines have caused a long wait. If Go has a free processor, the operating system
// has caused it, and more processors would not help.
func (s SchedulerSample) IsCrowded() bool { return s.Wait >= crowdedWait && s.Demand > s.Procs }

// sampleScheduler completes the sample of a goroutine whose timer was due at the given time.
func sampleScheduler(due time.Time) SchedulerSample {
	runtime.Gosched() // a timer puts its goroutine at the head of a queue, but the network poller does not
	s := SchedulerSample{Wait: time.Since(due), Procs: runtime.GOMAXPROCS(0)}
	counts := []metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"},
	}
	metrics.Read(counts)
	for _, c := range counts {
		s.Demand += int(c.Value.Uint64())
	}
	return s
}

// A procsPolicy derives GOMAXPROCS from samples.
type procsPolicy struct {
	crowded  int           // samples in a row
	neededAt time.Duration // when the program last needed more than half of GOMAXPROCS
}

// wanted records a sample, and returns the GOMAXPROCS that the program needs.
func (p *procsPolicy) wanted(now time.Duration, s SchedulerSample) int {
	if s.IsCrowded() {
		p.crowded++
	} else {
		p.crowded = 0
	}
	if s.Demand > s.Procs/2 {
		p.neededAt = now
	}
	switch {
	case p.crowded >= crowdedSamples:
		return s.Demand + s.Demand/3 + spareProcs // the garbage collector takes a quarter of the processors
	case now-p.neededAt >= lowerAfter:
		p.neededAt = now
		return s.Procs / 2
	}
	return s.Procs
}

// SchedulerWatch configures WatchScheduler, which calls the functions in its own goroutine.
type SchedulerWatch struct {
	// AdaptProcs lets GOMAXPROCS follow the load. The caller must have called RaiseProcs with AutoProcs.
	AdaptProcs bool
	// ProcsChanged gets each such change of GOMAXPROCS.
	ProcsChanged func(from, to int)
	// Sampled gets each crowded sample and the two samples after it. A calm process causes no calls.
	Sampled func(SchedulerSample)
}

// WatchScheduler takes samples until ctx ends.
func WatchScheduler(ctx context.Context, w SchedulerWatch) {
	start := time.Now()
	var policy procsPolicy
	calm := crowdedSamples // samples since the last crowded one
	for {
		pause := calmSampling
		if calm == 0 {
			pause = crowdedSampling
		}
		due := time.Now().Add(pause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		s := sampleScheduler(due)
		if w.AdaptProcs {
			n := moveProcs(s.Procs, policy.wanted(time.Since(start), s))
			if n != s.Procs {
				w.ProcsChanged(s.Procs, n)
			}
		}
		calm = min(calm+1, crowdedSamples)
		if s.IsCrowded() {
			calm = 0
		}
		if calm < crowdedSamples { // after that, the streak has ended, and the loop can sleep
			w.Sampled(s)
		}
	}
}
