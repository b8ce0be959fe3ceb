// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// The larger side is idle for more views than a lineage remembers, and a view change interrupts the merge at any step.
func TestIdleSideLoses(t *testing.T) {
	for _, views := range []int{1, maxSegments + 1} {
		for steps := 0; steps < 30; steps += min(views, 10) {
			l := newLink(5)
			l.meet(t, "a", "b", "z")
			l.update("a", "b", "z")
			for range views {
				l.meet(t, "z")
				l.update("z")
			}
			l.view("a", "b", "z")
			l.deliver(steps)
			l.update("a", "b", "z")
			l.meet(t, "a", "b", "z")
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
	rankForChooser(all)
	rank(all)
	if all[0].SinceSplit != 2 || !slices.Contains(all[2].Members, "a") {
		t.Errorf("CHOICE: %+v", all)
	}
}

// An idle state has an older origin of its own, but a stored state with releasedOrigin has continued its updates.
func TestIdleFounderLoses(t *testing.T) {
	early, late := tally{segments: []segment{{id: 1, count: 10}}}, tally{[]segment{{2, 10, 5}}, 10}
	all := []Candidate{
		{Origin: 7, Age: time.Hour, Applied: 10, lineage: lineage{early, early}, touched: true},
		{Origin: uint64(releasedOrigin), Applied: 15, lineage: lineage{late, late}, touched: true},
	}
	rankForChooser(all)
	rank(all)
	if all[0].Applied != 15 {
		t.Error("CHOICE: the idle founder wins")
	}
}

// An obsolete state equals the others of its candidate when it wins, however long the choice takes.
func TestObsoleteStateWinsWithAllUpdates(t *testing.T) {
	for _, updates := range []int{1, minBudgetBytes / overheadBytes} {
		l := newLink(100)
		l.meet(t, "b", "c")
		l.meet(t, "z")
		l.update("z")
		l.view("b", "z")
		l.deliver(20)
		l.view("b", "c")
		for range updates {
			l.update("b", "c")
		}
		if m := l.machines["b"]; !m.obsolete || m.deferredBytes > minBudgetBytes/loadedShare {
			t.Fatalf("BOUNDED: the loser is obsolete: %t, and defers %d bytes", m.obsolete, m.deferredBytes)
		}
		saves := l.saves
		l.settle(t)
		if l.saves != saves {
			t.Errorf("EQUAL: equal states need a transfer after %d updates", updates)
		}
	}
}

func TestLaterMarkedViewWins(t *testing.T) {
	side := func(id digest, members int, s standing) Candidate {
		own := tally{segments: []segment{{id: id, count: 1}}}
		return Candidate{
			Members: make([]string, members), Applied: 1, Primary: true, lineage: lineage{own, own}, standing: s,
			delegate: fmt.Sprint(id),
		}
	}
	known := func(v markedView) standing { return standing{marked: v, knowsMark: true} }
	seventh := markedView{}.next(7)
	for name, tc := range map[string]struct {
		small, large standing
		want         string
	}{
		"later view":           {known(seventh.next(8)), known(seventh), "1"},
		"same view":            {known(seventh), known(seventh), "2"},
		"never marked":         {known(seventh), known(markedView{}), "1"},
		"ring numbers restart": {known(seventh.next(2)), known(seventh), "1"},
		"unknown view":         {known(seventh), standing{}, "1"},
	} {
		all := []Candidate{side(1, 1, tc.small), side(2, 2, tc.large)}
		rankForChooser(all)
		rank(all)
		if all[0].delegate != tc.want {
			t.Errorf("CHOICE: %s: side %s wins", name, all[0].delegate)
		}
	}
}

func TestStoredStanding(t *testing.T) {
	for _, s := range []standing{{}, {unearned: 1}, {marked: markedView{1, 2}}, {3, markedView{1, 2}, true}} {
		got, ok := ParseStored(State{standing: s}.AppendStored(nil))
		if !ok || got.standing != s {
			t.Errorf("%+v becomes %+v; valid: %t", s, got.standing, ok)
		}
	}
	s := State{standing: standing{knowsMark: true}}
	if !slices.Equal(s.AppendStored(nil), s.Append(nil)) {
		t.Error("FROZEN: a state without the mark has further bytes")
	}
}

func (l *link) updateBy(sender string, isMarked bool, at ...string) {
	for _, name := range at {
		l.input(name, func(m *Machine, fx *Effects) {
			m.HandlePrimary(l.now, isMarked, 0)
			m.HandleUpdate(l.now, sender, 0, nil, nil, fx)
		})
	}
}

// The primary side makes its updates in a view that ends before its choice, at one member or at both.
func TestUpdatesWithoutAChoiceCount(t *testing.T) {
	for _, between := range [][]string{nil, {"p"}, {"p", "q"}} {
		l := newLink(1)
		all := []string{"m", "n", "o", "p", "q"}
		l.meet(t, all...)
		l.updateBy("m", true, all...)
		l.updateBy("m", true, "m", "n", "o")
		l.view("p", "q")
		for range 5 {
			l.updateBy("p", true, "p", "q")
		}
		if between != nil {
			l.meet(t, between...)
		}
		l.meet(t, all...)
		if got := l.machines["m"].state.history.applied; got != 6 {
			t.Errorf("CHOICE: after the view %v, the winner has %d updates, want 6", between, got)
		}
	}
}

// Updates that a side sends into a merge do not help it, even if the winner misses them.
func TestLoserEarnsNothing(t *testing.T) {
	l := newLink(100)
	l.meet(t, "a", "b", "z")
	l.updateBy("z", false, "a", "b", "z")
	l.meet(t, "z")
	l.updateBy("z", false, "z")
	l.view("a", "b", "z")
	l.updateBy("a", false, "a", "b")
	l.deliver(20)
	l.updateBy("a", false, "a", "b")
	l.meet(t, "a", "b", "z")
	if got := l.machines["a"].state.history.applied; got != 2 {
		t.Errorf("CHOICE: the winner has %d updates, want 2", got)
	}
}

// A suspended member applies all or none of its own updates of a view.
func TestLoserKeepsAPrefix(t *testing.T) {
	l := newLink(100)
	l.meet(t, "a")
	l.meet(t, "z")
	l.updateBy("z", false, "z")
	m := l.machines["a"]
	m.obsolete, m.side = true, nil
	l.view("a", "z")
	l.updateBy("a", false, "a", "z")
	l.deliver(20)
	l.updateBy("a", false, "a", "z")
	if m.phase != lacking || m.state.history.applied != 2 {
		t.Errorf("ONCE: in phase %d, the loser has %d of its 2 updates", m.phase, m.state.history.applied)
	}
}

// Two different states lose, and then meet without the winner. Both members must learn what they lack.
func TestEachLoserIsToldOfTheGap(t *testing.T) {
	l := newLink(100)
	for _, name := range []string{"a", "b", "z"} {
		l.meet(t, name)
	}
	l.updateBy("z", false, "z")
	l.view("a", "b", "z")
	l.deliver(30)
	l.meet(t, "a", "b")
	if l.gaps != 2 {
		t.Errorf("REPORTED: %d of 2 members have got ErrUpdatesMissing", l.gaps)
	}
}
