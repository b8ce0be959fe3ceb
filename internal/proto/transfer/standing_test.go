// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// updatesIn delivers so many updates of the first member, with the mark of a ring.
func (l *link) updatesIn(ring uint32, count int, at ...string) {
	for range count {
		for _, name := range at {
			l.input(name, func(m *Machine, fx *Effects) {
				m.HandlePrimary(l.now, true, uint64(ring))
				m.HandleUpdate(l.now, at[0], 0, nil, nil, fx)
			})
		}
	}
}

// restart ends programs, which then bring their states back.
func (l *link) restart(names ...string) {
	for _, name := range names {
		state := l.machines[name].Held()
		l.machines[name] = New(Config{Private: name, Timeout: time.Minute, BacklogBytes: 1 << 20, State: state})
	}
}

// These stories are longer than those of the search, or have members that bring a state.
func TestDatesInLongerStories(t *testing.T) {
	for name, tc := range map[string]struct {
		play func(*testing.T, *link)
		want uint64 // updates, after all have met
	}{
		"first update in a broken merge": {func(t *testing.T, l *link) {
			l.meet(t, "a", "b", "c")
			l.meet(t, "c")
			l.updatesIn(l.views, 3, "c")
			l.meet(t, "a")
			l.meet(t, "b")
			l.view("a", "b")
			l.updatesIn(l.views, 1, "a", "b")
			l.members = []string{"a"}
			l.deliver(100)
			l.meet(t, "a", "b")
			l.meet(t, "b", "c")
		}, 1},
		"a returning state is the only dated one": {func(t *testing.T, l *link) {
			l.meet(t, "a", "c")
			l.meet(t, "c")
			l.updateBy("c", false, "c")
			l.meet(t, "a")
			l.view("a", "c")
			l.updatesIn(l.views, 5, "c")
			l.meet(t, "c")
			l.meet(t, "a")
			l.updatesIn(l.views, 2, "a")
			l.restart("a")
		}, 2},
		"a returning state is later than one dated alone": {func(t *testing.T, l *link) {
			l.meet(t, "a", "c")
			l.updatesIn(l.views, 1, "a", "c")
			l.restart("c")
			l.meet(t, "c")
			l.updatesIn(l.views, 5, "c")
			l.meet(t, "a")
			l.updatesIn(l.views, 2, "a")
			l.restart("a")
		}, 3},
		"the same update without the mark, long ago": {func(t *testing.T, l *link) {
			l.meet(t, "a", "c")
			l.updatesIn(l.views, 1, "a")
			l.updateBy("a", false, "c")
			l.meet(t, "a")
			for range 100 {
				l.meet(t, "c")
				for _, sender := range []string{"c", "x", "y"} {
					l.updateBy(sender, false, "c")
				}
			}
		}, 301},
		"one daemon does not tell the ring": {func(t *testing.T, l *link) {
			l.meet(t, "a")
			l.view("a", "c")
			l.views++
			for range 2 {
				l.updatesIn(3, 1, "a")
				l.input("c", func(m *Machine, fx *Effects) {
					m.HandlePrimary(l.now, true, 0)
					m.HandleUpdate(l.now, "a", 0, nil, nil, fx)
				})
				l.settle(t)
			}
			l.meet(t, "c")
			l.updateBy("c", false, "c")
			l.meet(t, "a")
			l.updatesIn(l.views, 100, "a")
		}, 102},
		"the ring is told, and then untold": {func(t *testing.T, l *link) {
			l.meet(t, "a", "c")
			l.meet(t, "a")
			l.meet(t, "c")
			l.updatesIn(4, 1, "c")
			l.updatesIn(0, 1, "c")
			l.views = 6
			l.updatesIn(6, 100, "a")
		}, 100},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLink(1)
			l.hasRings = true
			tc.play(t, l)
			l.meet(t, slices.Sorted(maps.Keys(l.machines))...)
			if got := l.machines["a"].state.history.applied; got != tc.want {
				t.Errorf("CHOICE: the winner has %d updates, want %d", got, tc.want)
			}
		})
	}
}
