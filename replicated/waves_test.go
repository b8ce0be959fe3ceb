// SPDX-License-Identifier: Apache-2.0

package replicated

import "testing"

// Callers wake in order, and only a bounded number of them can run at any time.
func TestWaves(t *testing.T) {
	var g gathering
	list := make([]sleepers, 10*waveSize)
	for i := range list {
		list[i].done = make(chan struct{}, 1)
	}
	g.expect(len(list))
	g.wake(list)
	for i, c := range list {
		if len(c.done) == 0 {
			t.Fatalf("caller %d still sleeps after all earlier ones have run", i)
		}
		if ahead := i + waveSize*3/2; ahead < len(list) && len(list[ahead].done) > 0 {
			t.Fatalf("caller %d is awake before caller %d has run", ahead, i)
		}
		g.resume()
	}
}

// Callers whose contexts have ended do not hold up those behind them.
func TestWavesPassDepartedCallers(t *testing.T) {
	var g gathering
	last := sleepers{done: make(chan struct{}, 1)}
	g.expect(2*waveSize + 1)
	for range 2 * waveSize {
		g.resume()
	}
	g.wake([]sleepers{{make(chan struct{}), waveSize}, {make(chan struct{}), waveSize}, last})
	if len(last.done) == 0 {
		t.Error("the last caller still sleeps")
	}
}
