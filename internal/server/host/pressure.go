// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"runtime"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/shares"
	"evensong/internal/server/goruntime"
)

const (
	// reliefPause is the least time between two snapshots that free memory.
	reliefPause = 2 * time.Second
	// collectionPause is the least time between two forced collections, and between two ends of exports.
	collectionPause = 200 * time.Millisecond
)

// followPressure tells the budget and the node how much memory is in use, and frees old data when memory is short. It
// is for a process with only a daemon, and ends with the loop.
func (h *Host) followPressure(memory int64) {
	collected := make(chan struct{}, 1)
	goruntime.NotifyCollection(collected)
	var relieved, forced, ended time.Time
	wasHigh := false
	for {
		isShort := false
		select {
		case <-collected:
			goruntime.NotifyCollection(collected)
		case <-h.budget.Short():
			isShort = true
		case <-h.over:
			return
		}
		if isShort && time.Since(forced) >= collectionPause {
			runtime.GC()
			forced = time.Now()
		}
		used := goruntime.LiveBytes()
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
