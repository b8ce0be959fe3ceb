// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"evensong/internal/proto/node"
)

const (
	// While the process uses one part in activeShare of a core, the loop's delay is measured after each activePause.
	// Otherwise its use is checked after each idlePause.
	activeShare = 10
	activePause = 50 * time.Millisecond
	idlePause   = 500 * time.Millisecond
	// busyDelay is two steps of a roll call with the default timers.
	busyDelay = 10 * time.Millisecond
)

// isBusy reports whether the process's own work has delayed the loop. A process that hangs uses no processor time.
func isBusy(delay, used time.Duration) bool { return delay >= busyDelay && used >= delay/2 }

// followWork tells the machine when large calls or the garbage collector delay the loop. It ends with the loop.
func (h *Host) followWork() {
	pause := idlePause
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		before := ProcessCPU()
		timer.Reset(pause)
		select {
		case <-timer.C:
		case <-h.over:
			return
		}
		if ProcessCPU()-before < pause/activeShare {
			pause = idlePause
			continue
		}
		pause = activePause
		h.measureDelay()
	}
}

func (h *Host) measureDelay() {
	began := time.Now()
	before := ProcessCPU()
	_ = h.Change(context.Background(), func(m *node.Machine, now time.Duration, fx *Effects) { // it fails only at the end
		if isBusy(time.Since(began), ProcessCPU()-before) {
			m.HandleBusy(now, fx)
		}
	})
}
