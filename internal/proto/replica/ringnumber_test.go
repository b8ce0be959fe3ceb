// SPDX-License-Identifier: Apache-2.0

package replica

import "testing"

// jumped restarts a replica that has lost its ring number. Its clock is no help.
func jumped(m *Machine) *Machine {
	m.cfg.RingJump = RingNumbers{Jump: m.cfg.RingJump}.Repaired(m.lastTerm.Seq, 0).Jump
	return restarted(m, Sound)
}

// Without the doubt, b adopts a high term with a after its jump. Then a, which has written nothing, loses its number,
// too. The log of b would win over all that a and c commit in a lower term.
func TestTwoLostRingNumbers(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	r.update(a)
	b = jumped(b)
	r.n = b.cfg.RingJump + 10
	r.form(restarted(a, Sound), b)

	a = jumped(a)
	r.n = a.cfg.RingJump
	for range 2 {
		r.form(a, c)
		if a.State() != StateWaiting {
			t.Fatalf("DATA-6: a is %v in the term %d, and b has the term %d", a.State(), r.n, b.lastTerm.Seq)
		}
		a = restarted(a, Sound)
	}

	r.n += 20
	r.form(a, b, c)
	a = restarted(a, Sound)
	stored, _, _ := a.DurableState()
	r.passed += waitOf(stored.forgottenLease())
	r.form(a, c)
	if a.State() != StateStarted {
		t.Errorf("a is %v, although it has adopted a later term", a.State())
	}
}

func TestDistrustedRingNumbers(t *testing.T) {
	for stored, want := range map[RingNumbers]uint64{{0, 0}: 10, {60, 0}: 60, {0, 50}: 50, {60, UnknownJump}: 60} {
		got := stored.Distrusted().Repaired(10, 0)
		if got != (RingNumbers{want + lostRings, want + lostRings}) {
			t.Errorf("%+v becomes %+v, want a jump from %d", stored, got, want)
		}
	}
}

func TestRepairedRingNumbers(t *testing.T) {
	const lastTerm = 10
	for stored, want := range map[RingNumbers]RingNumbers{
		{10, 0}:           {10, 0},
		{60, 50}:          {60, 50},
		{9, 0}:            {10 + lostRings, 10 + lostRings},
		{0, 50}:           {50 + lostRings, 50 + lostRings},
		{60, UnknownJump}: {60 + lostRings, 60 + lostRings},
	} {
		got := stored.Repaired(lastTerm, 0)
		if got != want {
			t.Errorf("%+v becomes %+v, want %+v", stored, got, want)
		}
	}
}
