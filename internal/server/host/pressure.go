// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/shares"
)

const (
	// reliefPause is the least time between two snapshots that free memory.
	reliefPause = 2 * time.Second
	// collectionPause is the least time between two forced collections, and between two ends of exports.
	collectionPause = 200 * time.Millisecond
)

// notifyCollection sends on collected after the next garbage collection. The channel must have room.
func notifyCollection(collected chan<- struct{}) {
	runtime.AddCleanup(new(*byte), func(c chan<- struct{}) { c <- struct{}{} }, collected)
}

// liveBytes returns the memory of the objects that the last collection has kept, with the overhead of the runtime.
func liveBytes() (bytes int64) {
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

// followPressure tells the budget and the node how much memory is in use, and frees old data when memory is short. It
// is for a process with only a daemon, and ends with the loop.
func (h *Host) followPressure(memory int64) {
	collected := make(chan struct{}, 1)
	notifyCollection(collected)
	var relieved, forced, ended time.Time
	wasHigh := false
	for {
		isShort := false
		select {
		case <-collected:
			notifyCollection(collected)
		case <-h.budget.Short():
			isShort = true
		case <-h.over:
			return
		}
		if isShort && time.Since(forced) >= collectionPause {
			runtime.GC()
			forced = time.Now()
		}
		used := liveBytes()
		outside := h.budget.Measure(used) // the use outside the budget
		isHigh := node.NeedsMemoryUse(memory, used)
		if isHigh || wasHigh {
			tell := func(m *node.Machine, now time.Duration, fx *node.Effects) { m.HandleMemoryUse(now, used, fx) }
			_ = h.Change(context.Background(), tell) // it fails only at the end
		}
		wasHigh = isHigh
		if outside > shares.Shortage.Of(memory) && time.Since(ended) >= collectionPause {
			ended = time.Now()
			_ = h.Change(context.Background(), (*node.Machine).HandleMemoryShortage) // it fails only at the end
		}
		isTight := outside > shares.Pressure.Of(memory)
		if (isShort || isTight) && time.Since(relieved) >= reliefPause {
			relieved = time.Now()
			_ = h.Change(context.Background(), (*node.Machine).HandleMemoryPressure) // it fails only at the end
		}
	}
}
