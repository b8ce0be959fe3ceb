// SPDX-License-Identifier: Apache-2.0

package shm

import (
	"sync"
	"testing"
	"time"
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
		w.Show(Values{time.Duration(i), i, i})
	}
	readers.Wait()
	w.words.turn.Add(1) // the daemon has ended in the middle of a change
	if v, ok := r.Read(); ok {
		t.Errorf("half a change: %v", v)
	}
}
