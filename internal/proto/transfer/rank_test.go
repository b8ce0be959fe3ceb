// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// The larger side is idle for more views than a lineage remembers, and a view change interrupts the merge at any step.
func TestIdleSideLoses(t *testing.T) {
	for _, views := range []int{1, maxRuns + 1} {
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
			if s.history.applied != uint64(views+2) || len(s.lineage.runs) > maxRuns {
				t.Fatalf("CHOICE: %d views and %d steps leave %d updates in %d runs",
					views, steps, s.history.applied, len(s.lineage.runs))
			}
		}
	}
}

// Two sides that differ only in their views both have updates that a larger third side lacks.
func TestEqualSidesBeatAnIdleOne(t *testing.T) {
	side := func(updates uint64, members ...string) Candidate {
		return Candidate{Members: members, Applied: updates, lineage: lineage{runs: []run{{count: updates}}}}
	}
	all := []Candidate{side(1, "a", "b"), side(3, "c"), side(3, "d")}
	rank(all)
	if all[0].SinceSplit != 2 || !slices.Contains(all[2].Members, "a") {
		t.Errorf("CHOICE: %+v", all)
	}
}

// A paused process neither reads nor reports. Senders skip it after the time of a stall, unless they stall too.
func TestSilentHolderIsSkipped(t *testing.T) {
	l := newLink(1)
	l.now = time.Second
	l.view("a", "b")
	l.settle(t)
	l.members = []string{"a"}
	a, data := l.machines["a"], make([]byte, minBudgetBytes)
	l.input("a", func(m *Machine, fx *Effects) { m.HandleUpdate(l.now, "a", 0, data, nil, fx) })
	l.deliver(100)
	for _, wait := range []time.Duration{0, 9 * time.Second, 10 * time.Second} {
		ok, err := a.Admit(l.now+wait, 0, false)
		if ok != (wait == 10*time.Second) || err != nil {
			t.Errorf("PACED: after %v: %v, %v", wait, ok, err)
		}
	}
	a.HandleEvent(l.now+time.Minute, 0, nil)
	a.NextTask(l.now + time.Minute)
	_, err := a.Admit(l.now+2*time.Minute, 0, false)
	if !errors.Is(err, ErrStalled) {
		t.Errorf("PACED: got %v without a holder that makes progress", err)
	}
}
