// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"testing"
	"time"

	"evensong/internal/shared/inproc"
	"evensong/replicated"
)

// KeepMachine discards a replaced state, unless a caller of OpenMachine can still read it.
func TestKeepDiscards(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var f albumFaults
		s := c.open()
		kept := replicated.KeepMachine(s.Space, "m", f.newFrozen, nil)
		must(t, errorOf(kept.Do(t.Context(), "x")))
		replace := func(want int32) {
			t.Helper()
			c.Change(func() { c.Epoch++ })
			time.Sleep(10 * time.Second)
			pages := 0
			kept.Peek(func(a *frozenAlbum) { pages = len(a.pages) })
			if pages != 1 || f.living.Load() != want || len(s.problems.Texts()) > 0 {
				t.Errorf("DISCARD: %d pages, %d states, want %d: %q", pages, f.living.Load(), want, s.problems.Texts())
			}
		}
		replace(1)
		mustOpen(t, s, "m", f.newFrozen)
		replace(2)
	})
}

// No caller gets the error of an opening, so the space records it.
func TestKeepReportsRefusal(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		<-replicated.KeepMachine(s.Space, "", zero[plainSum], nil).Done()
		if s.problems.Count(inproc.ProblemStopped) != 1 || s.problems.Count(inproc.ProblemWaiting) != 0 {
			t.Errorf("PROBLEMS: %q", s.problems.Texts())
		}
	})
}
