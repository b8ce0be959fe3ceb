// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"
)

// recoveredBeside010 returns three replicas in a ring without checks. An operator has chosen the data of b, with an
// update or empty. a and c are a quorum of the older data.
func recoveredBeside010(t *testing.T, from string) (r *ringOf, a, b, c *Machine) {
	r = &ringOf{t: t}
	a = replicaOf("a", 1)
	b = replicaOf("b", 2)
	c = replicaOf("c", 3)
	r.form(a, b, c)
	r.update(a)
	r.form(b)
	var fx Effects
	if err := b.Recover(from, 9000, &fx); err != nil {
		t.Fatal(err)
	}
	r.order(b, &fx)
	return r, a, b, c
}

// Older data does not continue beside a damaged copy of recovered data. An operator can choose either.
func TestDamagedRecoveryBeside010(t *testing.T) {
	for _, from := range []string{"b", ""} {
		for chosen := range 2 {
			r, a, b, c := recoveredBeside010(t, from)
			b = restarted(b, Damaged)
			r.form(a, b, c)
			if a.State() != StateWaiting || !slices.Equal(a.Unsound(Damaged), []string{"b"}) {
				t.Fatalf("REVIVED: the older data is %v; damaged: %v", a.State(), a.Unsound(Damaged))
			}
			donor := []*Machine{a, b}[chosen]
			want := uint64(donor.Len()) + 1
			r.recover(donor)
			started(t, want, a, b, c)
		}
	}
}

// A damaged copy does not stop the sound ones of its data, and reports no loss when it has caught up.
func TestDamagedCopyOfRecoveryCatchesUp(t *testing.T) {
	r, a, b, _ := recoveredBeside010(t, "b")
	d := replicaOf("d", 4)
	r.form(b, d)
	d = restarted(d, Damaged)
	r.form(a, d, b)
	started(t, uint64(b.Len()), a, b, d)
	if change, _ := d.Since(Mark{}); change.Replaces {
		t.Error("d reports a loss")
	}
}

// A slow clock can give a recovery the epoch that a later one uses as its disguise. Older releases then continue that
// data, so this release must do so too.
func TestDisguiseMeetsItsEpoch(t *testing.T) {
	r, a, b, c := recoveredBeside010(t, "")
	r.form(a, b, c)
	durable, _, _ := c.DurableState()
	durable.Epoch += 2 // the next recovered epoch
	durable.Health = Damaged
	c = New(c.cfg, durable)
	r.form(a, b, c)
	if a.State() != StateStarted {
		t.Errorf("a is %v, although older releases have chosen a log", a.State())
	}
}

// Older releases do not remove the disguise. They must not count the replica, copy from it, or bootstrap.
func TestDisguiseForOlderReleases(t *testing.T) {
	_, _, b, _ := recoveredBeside010(t, "")
	e := restarted(b, Damaged).ownReport().Disguised()
	hidesLog := e.Epoch < b.epoch && e.LastTerm != b.lastTerm && e.List.Count() == 0
	if !hidesLog || !e.HasLog || !e.Epoch.IsRecovered() || e.Configured < 1000 {
		t.Errorf("the state is %+v", e)
	}
}
