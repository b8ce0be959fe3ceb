// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/evs"
)

// TestGroupSet holds a set against a sorted slice, while it grows over several blocks and shrinks again.
func TestGroupSet(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var s groupSet
	var want []string
	for step := range 12000 {
		name := fmt.Sprint(rnd.IntN(4000))
		i, found := slices.BinarySearch(want, name)
		if grow := step < 6000; grow && rnd.IntN(4) > 0 || !grow && rnd.IntN(4) == 0 {
			if s.add(&group{name: name}) == found {
				t.Fatalf("add %s: found %v", name, found)
			}
			if !found {
				want = slices.Insert(want, i, name)
			}
		} else {
			s.remove(name)
			if found {
				want = slices.Delete(want, i, i+1)
			}
		}
		if step%100 == 0 {
			if err := s.check(len(want)); err != nil {
				t.Fatal(err)
			}
		}
		if i, found = slices.BinarySearch(want, name); found {
			i++
		}
		if g := s.next(name); (g == nil) != (i == len(want)) || g != nil && g.name != want[i] {
			t.Fatalf("behind %s: %v", name, g)
		}
	}
	for i := 0; s.count > 0; i++ {
		s.remove(want[i])
	}
	if len(s.blocks) != 0 {
		t.Fatalf("%d blocks are left", len(s.blocks))
	}
}

// TestLags: while many inputs wait for work on groups, the other daemons should pause sending.
func TestLags(t *testing.T) {
	s := newSolo(t, 3*DefaultSteps)
	s.m.HandleMessage(s.me, evs.Agreed, AppendDisconnect(nil, 1, "u", evs.DetailAsked), &s.fx)
	data := mcast(1, "u", strings.Repeat("x", 1<<20), 0x10, "g")
	n := 0
	for ; !s.m.Lags() && n < 100; n++ {
		s.m.HandleMessage(s.me, evs.Agreed, data, &s.fx)
	}
	if n < 15 || n > 17 {
		t.Errorf("%d MiB wait and it does not lag, want 16", n)
	}
	s.run()
	if s.m.Lags() || s.m.More() || s.m.Count() != 0 {
		t.Errorf("when all is done: lags %v, more %v, %d groups", s.m.Lags(), s.m.More(), s.m.Count())
	}
}
