// SPDX-License-Identifier: Apache-2.0

package virtual

import (
	"math/rand/v2"
	"testing"
	"time"
)

// Events leave the queue by time. Events of one time keep their order of arrival.
func TestQueue(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var q Queue[int]
	left := 0
	for i := range 3000 {
		q.Push(time.Duration(r.IntN(50)), i)
		if left++; r.IntN(10) < 3 {
			q.Pop()
			left--
		}
	}
	q.Remove(func(i int) bool {
		if i%7 == 0 {
			left--
		}
		return i%7 == 0
	})
	for last, before := time.Duration(-1), 0; q.Next() != Never; left-- {
		at, i := q.Pop()
		if at < last || at == last && i < before || i%7 == 0 {
			t.Fatalf("event %d of %v follows %d of %v", i, at, before, last)
		}
		last, before = at, i
	}
	if left != 0 {
		t.Errorf("%d events too many or too few", left)
	}
}
