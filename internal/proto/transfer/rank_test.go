// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"slices"
	"testing"
)

// The larger side is idle for more views than a lineage remembers, and a view change interrupts the merge at any step.
func TestIdleSideLoses(t *testing.T) {
	for _, views := range []int{1, maxSegments + 1} {
		for steps := 0; steps < 30; steps += min(views, 10) {
			l := newLink(5)
			l.view("a", "b", "z")
			l.settle(t)
			l.update("a", "b", "z")
			for range views {
				l.view("z")
				l.settle(t)
				l.update("z")
			}
			l.view("a", "b", "z")
			l.deliver(steps)
			l.update("a", "b", "z")
			l.view("a", "b", "z")
			l.settle(t)
			s := l.machines["a"].state
			if s.history.applied != uint64(views+2) || len(s.lineage.byView.segments) > maxSegments {
				t.Fatalf("CHOICE: %d views and %d steps leave %d updates in %d segments",
					views, steps, s.history.applied, len(s.lineage.byView.segments))
			}
		}
	}
}

// Two sides that differ only in their views both have updates that a larger third side lacks.
func TestEqualSidesBeatAnIdleOne(t *testing.T) {
	side := func(updates uint64, members ...string) Candidate {
		all := tally{segments: []segment{{count: updates}}}
		return Candidate{Members: members, Applied: updates, lineage: lineage{all, all}}
	}
	all := []Candidate{side(1, "a", "b"), side(3, "c"), side(3, "d")}
	rank(all)
	if all[0].SinceSplit != 2 || !slices.Contains(all[2].Members, "a") {
		t.Errorf("CHOICE: %+v", all)
	}
}
