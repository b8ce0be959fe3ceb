// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// appliedBelow never passes an entry that is not applied. It is exact until the spans reach their bound.
func TestProgressAgainstList(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, backlog := range []int{5, 3 * maxGoals} {
		var p progress
		var pending []uint64 // the first position of each update
		var position uint64
		for range 4 * maxGoals {
			position += 1 + rnd.Uint64N(3)
			first := position
			switch rnd.IntN(10 * backlog) {
			case 0:
				first = 1 // a new copy
			case 1, 2, 3:
				first = math.MaxUint64 // no entry
			}
			pending = append(pending, first)
			arrived := p.arrive(first)
			if len(pending) > backlog {
				pending = pending[rnd.IntN(len(pending)+1):]
				p.advance(arrived - uint64(len(pending)))
			}
			got, want := p.appliedBelow(), slices.Min(append(slices.Clip(pending), math.MaxUint64))
			if got > want || (got < want && backlog < maxGoals) || len(p.spans) > maxGoals {
				t.Fatalf("backlog %d: applied below %d, want %d; %d spans", backlog, got, want, len(p.spans))
			}
		}
	}
}

func TestIdleProgressPassesAtOnce(t *testing.T) {
	select {
	case <-new(progress).pass():
	default:
		t.Error("a reader waits although no entry has arrived")
	}
}
