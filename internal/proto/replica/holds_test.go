// SPDX-License-Identifier: Apache-2.0

package replica

import "testing"

// TestHolds: a voter sends a hold after each write. Another daemon sends one in each configuration, and one after disk
// trouble.
func TestHolds(t *testing.T) {
	r := &ringOf{t: t}
	durable := func(name string, id uint64) *Machine {
		return New(Config{Me: name, ID: id, Voters: []string{"a"}, Durable: true}, nil)
	}
	a, b := durable("a", 1), durable("b", 2)
	write := func(when string, m *Machine, want int) {
		t.Helper()
		var fx Effects
		_, version, length := m.DurableState()
		if m.HandleWritten(r.now(), version, length, &fx); len(fx.Sends) != want {
			t.Fatalf("HOLDS: %s: %s sends %d holds, want %d", when, m.cfg.Me, len(fx.Sends), want)
		}
		r.order(m, &fx)
	}
	update := func(when string, holds int) {
		t.Helper()
		r.update(a)
		write(when, a, 1)
		write(when, b, holds)
	}
	for range 2 {
		r.form(a, b)
		write("new configuration", a, 1)
		write("new configuration", b, 1)
		update("update", 0)
	}

	r.failDisk(b, DiskFull)
	update("the disk works again", 1)
	update("update after disk trouble", 0)

	var add Effects
	if err := a.AddVoter("b", &add); err != nil {
		t.Fatal(err)
	}
	r.order(a, &add)
	write("new list of voters", a, 1)
	write("new list of voters", b, 1)
	update("update with two voters", 1)
	started(t, uint64(a.Len()), a, b)
}
