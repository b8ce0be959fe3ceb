// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testlong"
)

// Seven members 300 ms apart work without a warning or a copy of the token. A member that leaves sends its last
// messages first, and the recovery loses none of the others.
func TestDistantLeave(t *testing.T) {
	for _, leaver := range testlong.Cases(t, 7, []int{0, 1, 2, 3, 4, 5, 6}) {
		w := newTeamApart(t, 150*time.Millisecond, slices.Repeat([]int{1472}, 7)...)
		w.handled = func(p *player) {
			for _, n := range p.fx.Notes {
				if n.Level >= evs.Warn {
					t.Errorf("daemon %d warns: %s", p.i, n.Text)
				}
			}
		}
		w.Pass(10 * time.Second)
		for _, p := range w.players {
			if p.m.stats.TokenRepeats > 0 || p.m.ring.Status().PacketBytes != 1472 {
				t.Errorf("daemon %d: %d copies of the token, %+v", p.i, p.m.stats.TokenRepeats, p.m.ring.Status())
			}
			w.send(p.i, evs.Safe, 10, 1000)
		}
		leaving := w.players[leaver]
		leaving.m.Leave(w.Now, &leaving.fx)
		w.after(leaver)
		w.Pass(1900 * time.Millisecond) // the shell waits for 2 s
		if !leaving.m.stopped {
			t.Errorf("daemon %d has not left", leaver)
		}
		w.Pass(20 * time.Second)
		for _, p := range w.players {
			if p == leaving {
				continue
			}
			w.want(p.i, 6)
			if p.safe != 70 {
				t.Errorf("after daemon %d has left, daemon %d has %d of 70 messages", leaver, p.i, p.safe)
			}
		}
	}
}

// Members that have announced their leave send nothing more. So their waiting messages must not keep the token moving.
func TestLeavingMembersLetTokenRest(t *testing.T) {
	w := newTeamApart(t, 10*time.Microsecond, 1472, 1472)
	w.Pass(time.Second)
	for _, p := range w.players {
		p.m.Leave(w.Now, &p.fx)
	}
	for _, p := range w.players {
		w.send(p.i, evs.Agreed, 1, 100)
	}
	inputs := 0
	w.handled = func(*player) { inputs++ }
	w.Pass(time.Second)
	if inputs > 500 || !w.players[0].m.stopped {
		t.Errorf("the daemons handle %d inputs while they leave; stopped is %v", inputs, w.players[0].m.stopped)
	}
}
