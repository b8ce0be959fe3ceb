// SPDX-License-Identifier: Apache-2.0

package replica

import "testing"

// TestLacksRoom: short disks count when there is no majority without them, also in the next configuration. They never
// make updates wait.
func TestLacksRoom(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3)
	short := func(m *Machine, short bool) {
		var fx Effects
		m.HandleRoom(short, &fx)
		r.order(m, &fx)
	}
	want := func(when string, lacks bool) {
		t.Helper()
		for _, m := range r.all {
			if m.LacksRoom() != lacks || m.Blocked() || m.State() != StateStarted {
				t.Errorf("ROOM: %s: %s is %v, and lacks room: %v", when, m.cfg.Me, m.State(), m.LacksRoom())
			}
		}
	}
	r.form(a, b, c)
	short(a, true)
	want("one of three", false)
	short(b, true)
	want("two of three", true)
	short(b, false)
	want("room again", false)
	r.form(a, b)
	want("one of the two that are left", true)
	if got := b.VoterStates()[0].Disk; got != "is full" {
		t.Errorf("the disk of a %q", got)
	}
}
