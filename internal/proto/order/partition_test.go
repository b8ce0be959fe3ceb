// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
)

// A partition ends on time, also where no packet comes.
func TestPartitionExpiresInSilence(t *testing.T) {
	a := newAlone(t)
	end := a.now + 1234*time.Millisecond
	a.m.Partition(a.now, end, map[string]int{"b": 1}, &a.fx)
	expired := func(n evs.Note) bool { return n.Topic == evs.TopicExpired }
	for a.fx.Reset(); !slices.ContainsFunc(a.fx.Notes, expired); {
		if a.now >= end {
			t.Fatalf("no end of the partition at %v", a.now)
		}
		a.fx.Reset()
		a.now = max(a.now, a.m.Deadline())
		a.m.Advance(a.now, &a.fx)
	}
	if a.now != end {
		t.Errorf("the partition has ended at %v, not at %v", a.now, end)
	}
}

// The news that a partition has ended crosses it also in a probe that arrives in parts.
func TestHealingArrivesInParts(t *testing.T) {
	const daemons = 8
	w := newTeam(t, slices.Repeat([]int{1472}, daemons)...)
	for i, p := range w.players[:2] { // the others relay the rows of these two
		p.m.Partition(w.Now, w.Now+time.Minute, map[string]int{w.players[1-i].m.cfg.Me.Name: 1}, &p.fx)
		w.after(i)
	}
	w.Pass(8 * time.Second)
	w.players[0].m.Heal(w.Now, &w.players[0].fx)
	w.after(0)
	w.Pass(5 * time.Second)
	w.want(0, daemons)
}
