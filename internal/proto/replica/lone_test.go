// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// alone returns a daemon that has run alone under a name. A program has only looked at its data, unless used is set.
func (r *ringOf) alone(name string, id uint64, used bool) *Machine {
	m := New(Config{Me: name, ID: id, Voters: []string{name}}, nil)
	r.form(m)
	for _, u := range [][]byte{update.AppendLimit(nil, 1<<20), update.AppendRegister(nil, 7), update.AppendKeepalive(nil, 1, 2)} {
		r.order(m, &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, u)}}})
	}
	if used {
		r.update(m)
	}
	return m
}

// joined returns the daemon after a restart with another name and other configured voters.
func joined(m *Machine, name string, voters ...string) *Machine {
	durable, _, _ := m.DurableState()
	return New(Config{Me: name, ID: m.cfg.ID, Voters: voters, HasFile: true}, durable)
}

func (r *ringOf) allVote(used bool) {
	r.t.Helper()
	r.outlastLeases()
	want := []VoterState{{"a", true, "", false}, {"b", true, "", false}, {"c", true, "", false}}
	for _, m := range r.all {
		if !m.Complete() || !slices.Equal(m.VoterStates(), want) || m.isBlank() && used {
			r.t.Errorf("LIVE: %s is %v, blank: %t, with the voters %v", m.cfg.Me, m.State(), m.isBlank(), m.VoterStates())
		}
	}
}

func replaces(m *Machine) bool {
	change, _ := m.Since(Mark{})
	return change.Replaces
}

// Three daemons have run alone, under the package's name or their own. Users have changed the data of some.
func TestLoneDaemonsJoin(t *testing.T) {
	for _, final := range []bool{false, true} {
		for used := range 8 {
			r := &ringOf{t: t}
			var all []*Machine
			var users []string
			for i, name := range []string{"a", "b", "c"} {
				first := "localhost"
				if final {
					first = name
				}
				if used&(1<<i) != 0 {
					users = append(users, name)
				}
				all = append(all, joined(r.alone(first, uint64(i+1), used&(1<<i) != 0), name, "a", "b", "c"))
			}
			for i, m := range all { // each is alone for a moment after its restart
				r.form(m)
				if m.State() == StateStarted && used&(1<<i) == 0 {
					t.Errorf("MIX: %s takes updates alone, although its data binds nothing", m.cfg.Me)
				}
			}
			r.form(all...)
			if len(users) > 1 || len(users) == 1 && !final {
				if lone := all[2].Lone(); !slices.Equal(lone, users) {
					t.Fatalf("LOST: final %t: the daemons name %v for a choice, want %v", final, lone, users)
				}
				if shown := all[0].VoterStates(); len(shown) != 3 {
					t.Errorf("operators see the voters %v", shown)
				}
				r.choose(all[2], users[0], 1e6)
			}
			r.allVote(used != 0)
			for _, m := range all {
				if want := slices.Index(users, m.cfg.Me) > 0; replaces(m) != want {
					t.Errorf("final %t, users %v: %s reports a loss: %t", final, users, m.cfg.Me, !want)
				}
			}
		}
	}
}

// A reload joins daemons without a restart. The lone voter offers seats only when all daemons have the data.
func TestLoneDaemonsReload(t *testing.T) {
	r := &ringOf{t: t}
	a, b, c := r.alone("a", 1, true), r.alone("b", 2, false), r.alone("c", 3, false)
	for _, m := range []*Machine{a, b, c} {
		m.SetVoters([]string{"c", "a", "b"}, &Effects{})
	}
	r.form(a, b)
	if a.State() != StateStarted || len(a.VoterStates()) != 1 {
		t.Errorf("without c, a is %v with the voters %v", a.State(), a.VoterStates())
	}
	r.form(a, b, c)
	r.allVote(true)
	if err := c.AddVoter("b", &Effects{}); err != nil {
		t.Errorf("a script that adds b fails: %v", err)
	}

	// An operator's choice of one voter stays.
	for _, name := range []string{"b", "c"} {
		r.order(a, r.proposeRemoval(a, name))
	}
	r.form(a, b, c)
	if len(a.VoterStates()) != 1 {
		t.Errorf("the voters are %v", a.VoterStates())
	}
}

// A new host has run alone, and joins a cluster whose data is older.
func TestLoneDaemonMeetsCluster(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	r.update(a)
	name := a.Epoch()
	d := joined(r.alone("d", 4, true), "d", "a", "b", "c", "d")
	r.form(c, d)
	if c.State() != StateWaiting || c.Lone() != nil || !c.Copies()[0].Unrelated {
		t.Errorf("LOST: beside d, c is %v, with the choice %v among %+v", c.State(), c.Lone(), c.Copies())
	}
	r.form(a, b, c, d)
	if d.Epoch() != name || !replaces(d) || replaces(a) {
		t.Errorf("LOST: d has the data %d, and the cluster had %d", d.Epoch(), name)
	}
}

// The new host of a voter has run alone under the voter's name.
func TestLoneDaemonReplacesVoter(t *testing.T) {
	for _, used := range []bool{false, true} {
		r, a, b, _ := orderedVoters(t)
		r.update(a)
		name := a.Epoch()
		c := r.alone("c", 4, used)
		c.SetVoters(a.cfg.Voters, &Effects{})
		r.form(a, b, c)
		r.allVote(true)
		if c.Epoch() != name || replaces(a) || replaces(c) != used {
			t.Errorf("LOST: used %t: c has the data %d, and the cluster had %d", used, c.Epoch(), name)
		}
	}
}

// The only voter returns without its log, and has run alone: with a new ID, its old one, or none. Another daemon has
// the last copy of the data.
func TestLoneDaemonReplacesOnlyVoter(t *testing.T) {
	for i, id := range []uint64{3, 3, 1, 1, 0, 0} {
		used := i%2 == 1
		r := &ringOf{t: t}
		b := New(Config{Me: "b", ID: 2, Voters: []string{"a"}}, nil)
		r.form(r.alone("a", 1, true), b)
		name, length := b.Epoch(), b.Len()
		a := r.alone("a", id, used)
		r.form(a, b)
		if b.State() != StateWaiting || b.Epoch() != name {
			t.Fatalf("LOST: ID %d, used %t: b is %v with the data %d, and had %d", id, used, b.State(), b.Epoch(), name)
		}
		r.choose(b, "b", 1e6)
		if a.State() != StateStarted || a.Committed() <= length {
			t.Errorf("used %t: after the operator's choice, a is %v with %d entries", used, a.State(), a.Committed())
		}
	}
}

// A blank log still says which absent voters may have updates.
func TestBlankLogOfOtherVoters(t *testing.T) {
	r, a, b, c := orderedVoters(t)
	r.form(a, b)
	r.update(a)
	c = joined(c, "c", "c")
	r.form(c)
	if c.State() != StateWaiting {
		t.Errorf("LOST: c is %v without a and b", c.State())
	}
}

// An empty copy is never the newest beside one with updates.
func TestCopiesOfLoneDaemons(t *testing.T) {
	r := &ringOf{t: t}
	a := joined(r.alone("localhost", 1, true), "a", "a", "b", "c")
	b := joined(r.alone("localhost", 2, false), "b")
	r.form(a, b)
	if c := a.Copies(); !c[0].Newest || c[0].Unrelated || c[1].Newest || !c[1].Blank {
		t.Errorf("the copies are %+v", c)
	}
}

// reload gives a daemon the present file.
func (w *world) reload(d int) {
	var fx Effects
	w.daemons[d].replica.SetVoters(w.voters, &fx)
	w.propose(d, &fx)
}

// In these random schedules the data begins with one voter, and the daemons reload a file with three, one by one.
func TestModelGrows(t *testing.T) {
	grown := 0
	play := func(seed uint64, verbose bool) *world {
		w := newWorldWith(seed, verbose, func(w *world) { w.voters, w.few = w.names[:1], true })
		reload := func(w *world, d int) {
			w.voters = w.names[:3]
			w.reload(d)
			if w.daemons[d].replica.wasOffered("b") {
				grown++
			}
		}
		return w.play(append([]action{{20, reload}}, actions...))
	}
	for seed := range testseed.Of(t, 300, 5000) {
		if w := play(seed, false); w.bad != "" {
			for _, l := range play(seed, true).trace {
				t.Log(l)
			}
			t.Fatalf("seed %d: %s", seed, w.bad)
		}
	}
	if testseed.Several() && grown == 0 {
		t.Error("no lone voter has offered seats")
	}
}

// The voters raise the limit of new data by themselves, so that data can still begin again.
func TestRaisedLimitIsBlank(t *testing.T) {
	raised := data.Limit{Bytes: data.MaxDefaultBytes, Voter: 5}
	for limit, want := range map[data.Limit]bool{raised: true, data.Setting(1 << 30): false} {
		var c content
		c.append(appendBegin(nil, 1000, List{Voters: []Voter{{Name: "a"}, {Name: "b"}}}))
		c.append(firstUpdate(4))
		c.append(limit.Append([]byte{byte(kindUpdate)}))
		if c.isBlank() != want {
			t.Errorf("with the limit %+v, blank is %t", limit, !want)
		}
	}
}
