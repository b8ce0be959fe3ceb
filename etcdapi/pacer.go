// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// A pacer looks at Go's scheduler after each streamBurst streams.
	streamBurst = 16
	// It then waits until at most fewRunnable goroutines wait for a processor, but sleeps at most mostNaps times.
	fewRunnable = 32
	mostNaps    = 20
	napTime     = time.Millisecond
	// burstBytes bounds a read from a connection that opens many streams. It has room for some dozens of them.
	burstBytes = 4 << 10
)

// A pacer slows a connection that opens or ends thousands of streams at once. Each stream has goroutines, which must
// assist a running garbage collection. The daemon's loop would wait behind all of them for Go's scheduler, and would
// miss the token.
type pacer struct {
	runnable func() uint64

	mu      sync.Mutex
	streams int // since the last look at the scheduler
}

// pass counts streams, and reports whether they complete a burst. If so, it first lets other goroutines run.
// Further callers wait meanwhile.
func (p *pacer) pass(streams int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams += streams
	if p.streams < streamBurst {
		return false
	}
	p.streams = 0
	for naps := 0; naps < mostNaps && p.runnable() > fewRunnable; naps++ {
		time.Sleep(napTime)
	}
	return true
}

// runnableGoroutines returns the number of goroutines that wait for a processor.
func runnableGoroutines() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
