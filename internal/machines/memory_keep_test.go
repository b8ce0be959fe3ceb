// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"encoding/json"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/shared/inproc"
	"evensong/replicated"
)

// A countedSum state counts the states that are not discarded.
type countedSum struct {
	sum    int
	living *atomic.Int32
}

func (x *countedSum) Apply(_ Moment, amount int) int { x.sum += amount; return x.sum }
func (x *countedSum) Restore(r io.Reader) error      { return json.NewDecoder(r).Decode(&x.sum) }
func (x *countedSum) Discard()                       { x.living.Add(-1) }

func (x *countedSum) Freeze() func(io.Writer) error {
	sum := x.sum
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(sum) }
}

// KeepMachine discards a replaced state, unless a caller of OpenMachine can still read it.
func TestKeepDiscards(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var living atomic.Int32
		fresh := func() *countedSum {
			living.Add(1)
			return &countedSum{living: &living}
		}
		s := c.open()
		kept := replicated.KeepMachine(s.Space, "m", fresh, nil)
		must(t, errorOf(kept.Do(t.Context(), 1)))
		replace := func(want int32) {
			t.Helper()
			c.Change(func() { c.Epoch++ })
			time.Sleep(10 * time.Second)
			sum := 0
			kept.Peek(func(x *countedSum) { sum = x.sum })
			if sum != 1 || living.Load() != want || len(s.problems.Texts()) > 0 {
				t.Errorf("DISCARD: the sum is %d, with %d states, want %d: %q", sum, living.Load(), want, s.problems.Texts())
			}
		}
		replace(1)
		mustOpen(t, s, "m", fresh)
		replace(2)
	})
}

// No caller gets the error of an opening, so the space records it.
func TestKeepReportsRefusal(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		<-replicated.KeepMachine(s.Space, "", func() *countedSum { return nil }, nil).Done()
		if s.problems.Count(inproc.ProblemStopped) != 1 || s.problems.Count(inproc.ProblemWaiting) != 0 {
			t.Errorf("PROBLEMS: %q", s.problems.Texts())
		}
	})
}
