// SPDX-License-Identifier: Apache-2.0

package shm

import (
	"sync"
	"testing"
	"time"

	"evensong/internal/proto/slots"
)

// Readers never see values of different moments together.
func TestRead(t *testing.T) {
	memory := make([]byte, Size)
	w := NewWriter(memory)
	r := w.Reader()
	const last = 100_000
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for v := (Values{}); v.Position < last; {
				next, ok := r.Read()
				if !ok {
					continue
				}
				if n := next.Position; next != (Values{time.Duration(n), n, n}) || n < v.Position {
					t.Errorf("%v after %v", next, v)
					return
				}
				v = next
			}
		})
	}
	for i := range uint64(last + 1) {
		w.Show(Values{time.Duration(i), i, i}, slots.Effects{})
	}
	readers.Wait()
	w.words.turn.Add(1) // the daemon has ended in the middle of a change
	if v, ok := r.Read(); ok {
		t.Errorf("half a change: %v", v)
	}
}

// A read needs the floor and its own slots, but never more than the position of all updates.
func TestReadSlots(t *testing.T) {
	w := NewWriter(make([]byte, Size))
	const last = slots.Count - 1
	marks := []slots.Mark{{Slot: 1, Position: 20}, {Slot: last, Position: 30}, {Slot: 3, Position: 99}}
	for _, c := range []struct {
		name  string
		epoch uint64
		fx    slots.Effects
		read  slots.Pair
		want  uint64
	}{
		{"first slot", 1, slots.Effects{Floor: 10, Marks: marks}, slots.Pair{1, 2}, 20},
		{"second slot", 1, slots.Effects{Floor: 10}, slots.Pair{1, last}, 30},
		{"other slots", 1, slots.Effects{Floor: 10}, slots.Pair{0, 2}, 10},
		{"higher floor", 1, slots.Effects{Floor: 25}, slots.Pair{1, 2}, 25},
		{"slot of a dropped update", 1, slots.Effects{Floor: 25}, slots.Pair{3, 3}, 40},
		{"no floor", 1, slots.Effects{}, slots.Pair{0, 2}, 40},
		{"other data", 2, slots.Effects{Floor: 5, Marks: marks[:1]}, slots.Pair{1, last}, 20},
	} {
		w.Show(Values{Until: 1, Epoch: c.epoch, Position: 40}, c.fx)
		if v, ok := w.Reader().ReadSlots(c.read); !ok || v != (Values{1, c.epoch, c.want}) {
			t.Errorf("%s: got %v, %t, want the position %d", c.name, v, ok, c.want)
		}
	}
}
