// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"context"
	"sync"
	"time"
)

const (
	// stallTime is the shortest pause of this process that counts as a stall. Daemons can lose their token in it.
	stallTime = 250 * time.Millisecond
	// stallStep is the time between two looks at the clock.
	stallStep = 20 * time.Millisecond
)

// A stallWatch notices when a busy machine does not run this process. Leases and timeouts of real processes end in
// such a stall, which is no failure of the program.
type stallWatch struct {
	mu     sync.Mutex
	last   time.Time // of the last look
	stalls int
}

// watchStalls watches until ctx ends.
func watchStalls(ctx context.Context) *stallWatch {
	w := &stallWatch{last: time.Now()}
	go func() {
		for ctx.Err() == nil {
			w.count()
			time.Sleep(stallStep)
		}
	}()
	return w
}

// count returns the number of stalls, including a stall that has just ended.
func (w *stallWatch) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Sub(w.last) > stallTime {
		w.stalls++
	}
	w.last = now
	return w.stalls
}
