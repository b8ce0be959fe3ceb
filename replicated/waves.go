// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"sync"
	"sync/atomic"
)

// If thousands of callers woke at once, an embedded daemon and the reader of the connection would wait behind them in
// Go's run queues. So they wake in waves. A caller passes the wave on in resume, before the program's code runs.
// Each caller that expect has counted must reach resume, or the waves stop.

// waveSize is the number of callers in a wave. The next one wakes when half of them have run.
const waveSize = 128

// sleepers wait at one channel for a call that has finished.
type sleepers struct {
	done   chan struct{}
	shared int // the number of callers if done must be closed; zero: one caller, which needs a value
}

func (c sleepers) count() int32 { return int32(max(c.shared, 1)) }

// waves has the callers that wait for their turn to wake.
type waves struct {
	mu     sync.Mutex
	list   []sleepers
	next   int          // index in list
	queued atomic.Int32 // number of callers in list[next:]
}

// wake wakes callers in order. Do not block between expect and wake, because expected callers hold up the next wave.
func (g *gathering) wake(list []sleepers) {
	w := &g.waves
	var callers int32
	for _, c := range list {
		callers += c.count()
	}
	w.mu.Lock()
	if w.next > len(w.list)/2 {
		w.list, w.next = w.list[:copy(w.list, w.list[w.next:])], 0
	}
	w.list = append(w.list, list...)
	w.queued.Add(callers)
	w.mu.Unlock()
	g.maybeWakeWave()
}

// isWaveDue reports whether callers wait for a wave, and few others can run.
func (g *gathering) isWaveDue() bool {
	queued := g.waves.queued.Load()
	return queued > 0 && g.woken.Load()-queued <= waveSize/2
}

func (g *gathering) maybeWakeWave() {
	for g.isWaveDue() { // more than once if the callers of a wave have left, because their contexts have ended
		g.wakeWave()
	}
}

func (g *gathering) wakeWave() {
	w := &g.waves
	w.mu.Lock()
	defer w.mu.Unlock()
	if !g.isWaveDue() {
		return
	}
	first := w.next
	var callers int32
	for ; w.next < len(w.list) && callers < waveSize; w.next++ {
		callers += w.list[w.next].count()
	}
	w.queued.Add(-callers)
	for _, c := range w.list[first:w.next] {
		if c.shared > 0 {
			close(c.done)
		} else {
			c.done <- struct{}{}
		}
	}
}
