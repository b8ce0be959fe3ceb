// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Garbage may usually take as much memory as all live objects. With large data, the collector runs when garbage
	// takes largePercent of that. The data have few pointers, so this costs little.
	usualPercent = 100
	largePercent = 30
	// Each call of etcd's clients leaves kilobytes of garbage, so a small heap would be collected many times a second.
	// While collections are less than busyPause apart, the garbage in a small heap may grow to shares.Garbage.
	busyPause = 2 * time.Second
	// leastHeap is the runtime's least heap goal at 100 percent. It grows with the percentage.
	leastHeap = 4 << 20
)

// From largeData on, the garbage collector runs more often: see largePercent.
const largeData = 64 << 20

// Collector sets how often the garbage collector runs, in a process with only a daemon. The zero value is ready.
type Collector struct {
	large atomic.Bool // see largeData

	mu      sync.Mutex // the loop never waits for it
	percent int        // the last setting; zero: none
}

// SetDataSize takes the size of the replicated data, because large data needs more frequent collections. It does not
// wait. Only one goroutine may call it.
func (g *Collector) SetDataSize(bytes int) {
	wasLarge := g.large.Load()
	large := bytes > largeData || (wasLarge && bytes > largeData/2)
	if large != wasLarge {
		g.large.Store(large)
		go g.adjust(0)
	}
}

// gcPercent returns the percentage that lets a heap grow by its usual share, or by at most garbage bytes.
func gcPercent(large bool, live, garbage int64) int {
	if large {
		return largePercent
	}
	return usualPercent * int(max(1, garbage/max(live, leastHeap))) // in steps, because a change stops the world
}

// adjust sets the percentage for the present heap. It can wait for a running collection.
func (g *Collector) adjust(garbage int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	sizes := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}} // the goal counts both
	metrics.Read(sizes)
	percent := gcPercent(g.large.Load(), int64(sizes[0].Value.Uint64()+sizes[1].Value.Uint64()), garbage)
	if percent != g.percent {
		g.percent = percent
		debug.SetGCPercent(percent)
	}
}

// FollowCollections adjusts the percentage after each collection, until over is closed. A high percentage must fall
// as soon as the heap has grown, and clients can make it grow without any change of the data. While collections
// are frequent, a small heap may grow by garbage bytes.
func (g *Collector) FollowCollections(garbage int64, over <-chan struct{}) {
	defer g.adjust(0)
	collected := make(chan struct{}, 1)
	for {
		last := time.Now()
		NotifyCollection(collected)
		select {
		case <-collected:
		case <-over:
			return
		}
		if time.Since(last) < busyPause {
			g.adjust(garbage)
		} else {
			g.adjust(0)
		}
	}
}

// NotifyCollection sends on collected after the next garbage collection. The channel must have room.
func NotifyCollection(collected chan<- struct{}) {
	runtime.AddCleanup(new(*byte), func(c chan<- struct{}) { c <- struct{}{} }, collected)
}

// LiveBytes returns the memory of the objects that the last collection has kept, with the overhead of the runtime.
func LiveBytes() (bytes int64) {
	sizes := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/mspan/inuse:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"},
		{Name: "/memory/classes/other:bytes"},
	}
	metrics.Read(sizes)
	for _, s := range sizes {
		bytes += int64(s.Value.Uint64())
	}
	return bytes
}
