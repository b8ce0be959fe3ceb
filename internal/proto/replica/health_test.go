// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/lineage"
)

// restarted returns a replica that starts with the memory of another one.
func restarted(m *Machine, h Health) *Machine {
	durable, _, _ := m.DurableState()
	durable.Health = h
	return New(m.cfg, durable)
}

// A doubtful voter counts only when all voters are there.
func TestDoubt(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	r.update(a)
	a, b = restarted(a, Doubtful), restarted(b, Doubtful)
	r.form(a, c)
	if a.State() != StateWaiting || !slices.Equal(c.Unsound(Doubtful), []string{"a"}) {
		t.Errorf("without b, a is %v; doubtful: %v", a.State(), c.Unsound(Doubtful))
	}
	if change, _ := a.Since(Mark{}); change != nil {
		t.Error("a doubtful replica has a change for its disk")
	}
	r.form(a, b, c)
	r.form(a, b) // they have adopted a log
	r.update(a)
	started(t, 8, a, b)
}

// Only a has an uncommitted removal of c. b and c commit an update, which the disk of b then loses. So c has the only
// copy, and b must not count without c.
func TestDoubtDuringRemoval(t *testing.T) {
	for _, committed := range []bool{false, true} {
		r, a, b, c := orderedVoters(t)
		r.update(a)
		removal := r.proposeRemoval(a, "c")
		short := restarted(b, Doubtful)
		if committed {
			r.order(a, removal)
			if r.form(a, short); a.State() != StateStarted {
				t.Errorf("LIVE: after the removal has committed, a is %v without c", a.State())
			}
			continue
		}
		r.all = []*Machine{a}
		a.HandleSignal(&Effects{})
		r.order(a, removal)
		r.form(b, c)
		r.update(b)
		if r.form(a, short); a.State() != StateWaiting {
			t.Fatalf("DATA-6: a is %v without c, which has the only copy of an update", a.State())
		}
		want := uint64(c.Committed()) + 1
		r.form(a, short, c)
		started(t, want, a, short, c)
	}
}

// A lone voter goes on after a dropped tail. It tells its owner once.
func TestLoneVoter(t *testing.T) {
	r := &ringOf{t: t}
	a := New(Config{Me: "a", ID: 1, Voters: []string{"a"}}, nil)
	r.form(a)
	r.update(a)
	a = restarted(a, Doubtful)
	mark := a.Stored()
	r.form(a)
	started(t, 6, a)
	change, mark := a.Since(mark)
	if !change.Unconfirmed {
		t.Error("the owner does not learn that updates may be lost")
	}
	a.HandleWritten(r.now(), mark.Version, mark.Length, &Effects{})
	if change, _ := a.Since(Mark{}); change.Unconfirmed {
		t.Error("the owner learns it again when it rewrites its files")
	}
}

// An operator continues with the rest of a damaged log, because there is no other one.
func TestRecoverDamaged(t *testing.T) {
	r, a, b, _ := orderedVoters(t)
	r.update(a)
	a, b, c := restarted(a, Damaged), New(b.cfg, &DurableState{Health: Damaged}), replicaOf("c", 3)
	r.form(a, b, c)
	if copies := c.Copies(); c.State() != StateWaiting || !copies[0].Newest || copies[1].Health != Damaged {
		t.Fatalf("c is %v, with the copies %+v", c.State(), copies)
	}
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("LIVE: %v", p)
		}
	}()
	r.choose(c, "a", 5000)
	started(t, 8, a, b, c)
	for _, m := range r.all {
		if change, _ := m.Since(Mark{}); change.Replaces != (m != c) {
			t.Errorf("%s reports a loss: %t", m.cfg.Me, change.Replaces)
		}
	}
}

// All members know which of them have a notice, also in later configurations.
func TestNotices(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3)
	tell := func(open bool) {
		var fx Effects
		c.HandleNotice(open, &fx)
		r.order(c, &fx)
	}
	r.form(b, c)
	tell(true)
	r.form(a, b, c)
	if !slices.Equal(a.Noticed(), []string{"c"}) {
		t.Errorf("a knows of notices at %v", a.Noticed())
	}
	tell(false)
	if len(a.Noticed())+len(c.Noticed()) > 0 {
		t.Errorf("after the acknowledgment: %v, %v", a.Noticed(), c.Noticed())
	}
}

// FuzzMessage: no message makes the parser panic, and a lineage that is accepted can be written again.
func FuzzMessage(f *testing.F) {
	terms := Lineage{Family: 7, From: 2, Origins: []lineage.Origin{{Position: 2, Hash: 9}, {Position: 40, Hash: 8}}}
	e := &logSummary{Report: choice.Report{HasLog: true, Lineage: terms, List: List{Since: 1, Voters: []Voter{{Name: "a", ID: 1}}}}}
	f.Add(appendState(nil, e.LastTerm, e))
	f.Add(appendFetch(nil, &message{kind: kindFetch, to: "a", until: 9, parts: 2}))
	f.Add(e.Lineage.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = parse(b)
		if l, ok := ParseLineage(b); ok {
			again, ok := ParseLineage(l.Append(nil))
			if !ok || again.Family != l.Family || again.From != l.From || !slices.Equal(again.Origins, l.Origins) {
				t.Errorf("%+v becomes %+v", l, again)
			}
		}
	})
}

func compact(m *Machine) { m.Compact(m.epoch, m.Committed(), [][]byte{{1}}) }

// adoption restarts a replica with a disk, and returns its first change in a configuration with others.
func (r *ringOf) adoption(m *Machine, others ...*Machine) *Change {
	m.cfg.Durable = true
	m = restarted(m, Sound)
	mark := m.Stored()
	r.form(append(others, m)...)
	change, _ := m.Since(mark)
	return change
}

// A daemon cannot compare a log without the entries of its terms. It reports no loss, unless the entries differ.
func TestFirstComparison(t *testing.T) {
	for _, differs := range []bool{false, true} {
		r := &ringOf{t: t}
		old := oldReplicas("x", "x")
		a := old[0]
		b := old[1]
		c := old[2]
		if differs {
			c = oldReplicas("x", "lost")[2]
		}
		r.form(a, b)
		if !differs {
			compact(a)
			compact(b)
		}
		if change := r.adoption(c, a, b); change.Replaces != differs || (len(change.Dropped) > 0) != differs {
			t.Errorf("the logs differ: %t; a copy is kept: %t; dropped: %v", differs, change.Replaces, change.Dropped)
		}
	}
}

func (r *ringOf) recover(m *Machine) {
	r.t.Helper()
	r.choose(m, m.cfg.Me, 9000)
	r.outlastLeases()
}

// A damaged daemon has only a snapshot from before a recovery. The old voters still must not win.
func TestDamageAfterRecovery(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c, x := replicaOf("a", 1), replicaOf("b", 2), replicaOf("c", 3), replicaOf("x", 4)
	r.form(a, b, c, x)
	compact(x)
	r.form(a, x)
	r.recover(a)
	r.update(a)
	chosen := a.Epoch()
	x = New(x.cfg, &DurableState{
		Epoch: x.epoch, LastTerm: x.lastTerm, Committed: x.base(), Health: Damaged, content: contentOf(x.snapshot),
	})
	r.form(a, x)
	r.form(b, c)
	r.form(a, b, c, x)
	r.outlastLeases()
	if a.Epoch() != chosen || b.Epoch() != chosen {
		t.Errorf("the data is %d and %d, and the operator has chosen %d", a.Epoch(), b.Epoch(), chosen)
	}
}

// The damaged log of c names the newest term, but lacks an update. The others do not know yet that it has committed.
func TestDamagedLogIsNotChosen(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	short, _, _ := c.DurableState()
	r.update(a)
	whole, _, _ := a.DurableState()
	whole.Committed = short.Committed
	r.form(a, b, c)
	short.LastTerm = c.lastTerm
	r.form(New(a.cfg, whole), New(b.cfg, whole), New(c.cfg, short.copyWith(Damaged)))
	for _, m := range r.all {
		if m.State() != StateStarted || m.Len() <= whole.log.length {
			t.Errorf("LIVE: %s is %v with %d entries", m.cfg.Me, m.State(), m.Len())
		}
	}
}

// Only a and c have an update, and both lose it to damage.
func TestDamagedVoterDoesNotCount(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	short, _, _ := c.DurableState()
	r.form(a, c)
	r.update(a)
	r.form(New(a.cfg, short.copyWith(Damaged)), b, New(c.cfg, short.copyWith(Damaged)))
	if b.State() != StateWaiting {
		t.Errorf("ORDER: b is %v without the update", b.State())
	}
}

// The chosen state has lost its lineage, so only the donor's log shows the fork. A snapshot hides the lost update.
func TestForkThatOnlyTheDonorShows(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	restored := restarted(b, Sound)
	r.form(b, c)
	r.update(c)
	compact(c)
	r.form(a, restored)
	r.update(a)
	c.attempt = attempt{nextEpoch: c.epoch, family: c.epoch}
	c.best = choice.Report{Length: a.Len(), Lineage: Lineage{Family: a.epoch, From: a.Len()}}
	own := c.own()
	c.content = a.clone()
	if c.loses(own) || !c.hasAdoptedFork(own) {
		t.Errorf("the states show the fork: %t; the adopted log shows it: %t", c.loses(own), c.hasAdoptedFork(own))
	}
}

// A disk loses a whole term, so that its log ends with an uncommitted removal that the other voter lacks.
func TestDoubtfulLogHasOnlyRemoval(t *testing.T) {
	r, a, b, c := threeVoters(t)
	r.update(a)
	removal := r.proposeRemoval(a, "c")
	r.all = []*Machine{a}
	a.HandleSignal(&Effects{})
	r.order(a, removal)
	short := restarted(a, Doubtful)
	r.form(restarted(b, Sound), c) // b writes nothing
	r.form(a, c)
	r.update(a)
	r.form(short, b)
	if short.State() != StateWaiting {
		t.Fatalf("DATA-6: a is %v without c, which has committed %d entries", short.State(), c.Committed())
	}
}
