// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// This model is about data of several families. Operators swap and wipe disks, run daemons alone, and recover data on
// any side of a partition, with clocks that jump. Configurations run to their end: world_test.go interrupts them. The
// judge knows the history of each family, and which puts each daemon has. It demands that
//
//	REPLACED  a daemon gives up a put only for an operator's later choice that no majority opposes, or from stray data
//	KEPT      it then tells its owner to keep a copy
//	HEALS     if only one family has puts and it has a majority, it goes on. Stray data does not stop it either
//	COMMAND   each recovery leaves all connected daemons with the chosen puts, also after an interruption
//	          Data that has only ever had one voter stops no majority of several voters
//	ASIDE     a daemon with such data then takes part in no term, until an operator decides
//	ADVICE    daemons that wait say why

// A meeting is the state of this model.
type meeting struct {
	t        *testing.T
	rnd      *rand.Rand
	ring     *ringOf
	daemons  []*Machine
	shelved  []*DurableState // the other disk of each daemon
	voters   []string        // of the file
	families map[update.Epoch]history
	puts     int
	counts   map[string]int
	aside    map[holder]bool // by daemon, with the family in place of the position
}

// history is what the judge knows of a family.
type history struct {
	chosen bool
	alone  bool // a daemon has begun it with no other daemon connected
}

// holding is the data of a daemon before a configuration.
type holding struct {
	epoch update.Epoch // of its family
	puts  []string
	list  List
	id    uint64

	listed string // the configured voters, joined
}

const putMark = "put-"

func familyOf(m *Machine) update.Epoch { return m.ownReport().ClusterID() }

func putsOf(m *Machine) (puts []string) {
	if m.snapshot != nil {
		puts = strings.Fields(string(slices.Concat(m.snapshot.State...)))
	}
	for p := m.base(); p < m.Len(); p++ {
		update, _ := m.Entry(p)
		if bytes.HasPrefix(update, []byte(putMark)) {
			puts = append(puts, string(update))
		}
	}
	return puts
}

func newMeeting(t *testing.T, seed uint64, counts map[string]int) *meeting {
	w := &meeting{t: t, rnd: rand.New(rand.NewPCG(seed, 19)), families: map[update.Epoch]history{}, counts: counts}
	w.ring = &ringOf{t: t, clock: func() uint64 { return w.rnd.Uint64N(1 << 40) }}
	w.aside = map[holder]bool{}
	names := []string{"a", "b", "c", "d", "e"}[:3+w.rnd.IntN(3)]
	w.voters = names[:[]int{1, 3, 3, len(names)}[w.rnd.IntN(4)]]
	for i, name := range names {
		w.daemons = append(w.daemons, New(Config{Me: name, ID: uint64(i + 1), Voters: w.voters, PartBytes: 8}, nil))
		w.daemons[i].cfg.HasFile = seed%2 != 0
	}
	w.shelved = make([]*DurableState, len(names))
	return w
}

// restart starts a daemon with a disk and the voters of a file.
func (w *meeting) restart(i int, disk *DurableState, voters []string) {
	cfg := w.daemons[i].cfg
	cfg.Voters = voters
	w.daemons[i] = New(cfg, disk)
}

func (w *meeting) diskOf(i int) *DurableState {
	disk, _, _ := w.daemons[i].DurableState()
	return disk
}

// swap starts a daemon with its other disk, which may be empty.
func (w *meeting) swap(i int) {
	other := w.shelved[i]
	w.shelved[i] = w.diskOf(i)
	w.restart(i, other, w.voters)
}

func (w *meeting) step() {
	i := w.rnd.IntN(len(w.daemons))
	members := slices.Clone(w.daemons)
	switch w.rnd.IntN(11) {
	case 10: // a first member loses its disk, and keeps its first settings
		w.restart(i, nil, []string{w.daemons[i].cfg.Me})
		members = w.daemons[i : i+1]
	case 0:
		w.swap(i)
		return
	case 1:
		for k := range w.daemons {
			w.swap(k)
		}
		members = slices.Clone(w.daemons)
	case 2:
		w.restart(i, nil, []string{w.daemons[i].cfg.Me})
		w.meet([]*Machine{w.daemons[i]})
		w.restart(i, w.diskOf(i), w.voters)
		return
	case 3:
		m := w.daemons[i]
		if m.Committed() == m.Len() && len(putsOf(m)) > 0 && m.base() < m.Len() && m.usedThrough() == m.Len() {
			m.Compact(m.epoch, m.Len(), [][]byte{[]byte(strings.Join(putsOf(m), " "))})
		}
		return
	case 4, 5, 6, 7:
		members = slices.DeleteFunc(members, func(m *Machine) bool { return m != w.daemons[i] && w.rnd.IntN(2) == 0 })
	}
	w.meet(members)
}

// meet forms a configuration, and judges its outcome. Then an operator may recover, and a user may put.
func (w *meeting) meet(members []*Machine) {
	var before []holding
	var marks []Mark
	for _, m := range members {
		before = append(before, holding{familyOf(m), putsOf(m), m.voters(), m.cfg.ID, strings.Join(m.cfg.Voters, " ")})
		marks = append(marks, Mark{Version: m.version})
	}
	w.ring.form(members...)
	isNew := func(m *Machine) bool { return m.state.isInTerm() && m.best.Length == 0 }
	if slices.ContainsFunc(members, isNew) {
		w.ring.outlastLeases()
	}
	if slices.ContainsFunc(members, isStarted) {
		members, before, marks = w.judgeAside(members, before, marks)
	}
	first := members[0]
	if first.State() == StateStarted {
		w.judgeLosses(members, before, marks)
	} else {
		w.judgeWait(members, before)
		if w.rnd.IntN(2) == 0 {
			w.recover(members, before)
		}
	}
	_, known := w.families[familyOf(first)]
	if !known && first.State() == StateStarted {
		w.families[familyOf(first)] = history{alone: len(members) == 1}
	}
	if first.State() == StateStarted && w.rnd.IntN(2) == 0 {
		w.puts++
		w.ring.order(first, &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, fmt.Append(nil, putMark, w.puts))}}})
	}
}

func isStarted(m *Machine) bool { return m.State() == StateStarted }

// isSingle reports whether data has only ever had one voter, without an operator's choice.
func (w *meeting) isSingle(h holding) bool {
	return h.list.IsFirstSingle() && !w.families[h.epoch].chosen
}

// judgeAside judges the members of a term that do not take part in it, and returns the others.
func (w *meeting) judgeAside(members []*Machine, before []holding,
	marks []Mark) (in []*Machine, had []holding, at []Mark) {
	for i, m := range members {
		h := before[i]
		key := holder{Voter{Name: m.cfg.Me, ID: h.id}, update.Position(h.epoch)}
		isOnlyVoter := m.voters().IsFirstSingle() && m.voters().HasName(m.cfg.Me)
		followsOwnVoters := familyOf(m) == h.epoch && !isOnlyVoter
		switch {
		case isStarted(m) && w.aside[key] && !followsOwnVoters:
			w.t.Fatalf("ASIDE: %s takes part in a term without a command", m.cfg.Me)
		case isStarted(m):
			delete(w.aside, key)
			in = append(in, m)
			had = append(had, h)
			at = append(at, marks[i])
		case !w.isSingle(h) || !slices.Equal(putsOf(m), h.puts) || m.WhyWaiting().IsZero():
			w.t.Fatalf("ASIDE: %s is %v beside a term, with %+v", m.cfg.Me, m.State(), h)
		default:
			w.aside[key] = true
			w.counts["data is set aside"]++
		}
	}
	return in, had, at
}

// hasMajority reports whether most voters of a family have brought it.
func hasMajority(epoch update.Epoch, all []holding) bool {
	return !slices.ContainsFunc(all, func(h holding) bool {
		isAbsent := func(v Voter) bool {
			return !slices.ContainsFunc(all, func(o holding) bool { return o.epoch == epoch && o.id == v.ID })
		}
		return h.epoch == epoch && len(slices.DeleteFunc(slices.Clone(h.list.Voters), isAbsent)) < quorumOf(h.list)
	})
}

func (w *meeting) isStray(h holding) bool {
	single := len(h.list.Voters) == 1
	begunAlone := w.families[h.epoch].alone && !w.families[h.epoch].chosen
	// A lone voter may have chosen empty data.
	begunAlone = begunAlone || (w.families[h.epoch].alone && h.list.IsFirstAlone())
	return single && begunAlone && h.listed != h.list.Voters[0].Name
}

// mayBeStray reports whether the data of h is stray by the list of any daemon that has it, and surely by those of all.
func (w *meeting) mayBeStray(h holding, all []holding) (may, surely bool) {
	surely = true
	for _, o := range all {
		if o.epoch == h.epoch {
			may = may || w.isStray(o)
			surely = surely && w.isStray(o)
		}
	}
	return may, surely
}

func (w *meeting) judgeLosses(members []*Machine, before []holding, marks []Mark) {
	winner := familyOf(members[0])
	kept := putsOf(members[0])
	for i, h := range before {
		lost := slices.DeleteFunc(slices.Clone(h.puts), func(put string) bool { return slices.Contains(kept, put) })
		if len(lost) == 0 || h.epoch == winner { // a voter that has lost its disk can lose puts of its own family
			continue
		}
		opposes := hasMajority(h.epoch, before) && !conflicting(members[0]) // swapped disks can split a family
		byChoice := w.families[winner].chosen && winner > h.epoch && !opposes
		winsAlone := w.isSingle(holding{epoch: winner, list: members[0].best.List})
		isStray, _ := w.mayBeStray(h, before)
		switch {
		case !members[0].cfg.HasFile && winsAlone:
			w.t.Fatalf("REPLACED: without a file, %s gives up %v for the data of a lone voter", members[i].cfg.Me, lost)
		case isStray:
			w.counts["stray data yields"]++
		case byChoice:
			w.counts["a choice replaces older data"]++
		default:
			w.t.Fatalf("REPLACED: %s gives up %v of data %d for data %d", members[i].cfg.Me, lost, h.epoch, winner)
		}
		change, _ := members[i].Since(marks[i])
		if !change.Replaces {
			w.t.Fatalf("KEPT: %s gives up %v without a copy", members[i].cfg.Me, lost)
		}
	}
}

func (w *meeting) judgeWait(members []*Machine, before []holding) {
	if members[0].State() == StateWaiting && members[0].WhyWaiting().IsZero() {
		w.t.Fatalf("ADVICE: %s waits without a reason", members[0].cfg.Me)
	}
	for _, h := range before {
		isStray, _ := w.mayBeStray(h, before)
		if len(h.puts) == 0 || isStray || !hasMajority(h.epoch, before) || conflicting(members[0]) {
			continue
		}
		isAside := func(m *Machine) bool { return m.aside && familyOf(m) == h.epoch }
		if slices.ContainsFunc(members, isAside) {
			continue
		}
		overrules := seats(h.list) > 1
		mayYield := members[0].cfg.HasFile || !w.isSingle(h)
		isRival := func(o holding) bool {
			_, isStray := w.mayBeStray(o, before)
			yields := isStray && mayYield
			isHarmless := yields || (overrules && w.isSingle(o))
			return o.epoch != h.epoch && len(o.puts) > 0 && !isHarmless
		}
		if !slices.ContainsFunc(before, isRival) {
			w.t.Fatalf("HEALS: data %d of %+v has a majority and no rival, but: %s",
				h.epoch, before, members[0].WhyWaiting())
		}
		w.counts["used data waits for an operator"]++
	}
}

// recover chooses the copy of a member, or none. The configuration may end before any copy has begun.
func (w *meeting) recover(members []*Machine, before []holding) {
	from := ""
	var want []string
	i := w.rnd.IntN(len(members) + 1)
	if i < len(members) {
		from = members[i].cfg.Me
		want = before[i].puts
	}
	var fx Effects
	if members[0].Recover(from, w.ring.clock(), &fx) != nil {
		return
	}
	if w.rnd.IntN(2) == 0 {
		w.ring.order(members[0], &fx)
	} else {
		for _, m := range members {
			err := m.HandleMessage(w.ring.now(), w.ring.now(), members[0].cfg.Me, fx.Sends[0].Payload, &Effects{})
			if err != nil {
				w.t.Fatal(err)
			}
		}
		w.ring.form(members...)
		w.counts["interrupted recoveries"]++
	}
	w.ring.skipCheckpoints()
	w.ring.outlastLeases()
	for _, m := range members {
		if m.State() != StateStarted || !slices.Equal(putsOf(m), want) {
			w.t.Fatalf("COMMAND: after a recovery from %q, %s is %v with %v, want %v", from, m.cfg.Me, m.State(), putsOf(m), want)
		}
	}
	w.families[members[0].epoch] = history{chosen: true, alone: len(members) == 1}
}

// TestPrecedence plays random schedules of the model.
func TestPrecedence(t *testing.T) {
	counts := map[string]int{}
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 100, 2000), 100_000) {
		func() {
			defer func() {
				if t.Failed() {
					t.Logf("seed %d", seed)
				}
			}()
			w := newMeeting(t, seed, counts)
			for range 40 {
				w.step()
			}
		}()
	}
	t.Log(counts)
	if testseed.Several() && len(counts) < 4 {
		t.Errorf("the model did little: %v", counts)
	}
}

// Two conflicts between the same forks end in opposite ways. The clocks are behind, so both forks get the same entry
// for their new epoch, at the same position.
func TestForksWithEqualEpochs(t *testing.T) {
	fork := func(term uint32) *choice.Report {
		origins := []lineage.Origin{{Position: 0, Hash: 1}, {Position: 5, Hash: term}, {Position: 9, Hash: 4}}
		return &choice.Report{Length: 12, Committed: 12, Lineage: Lineage{Origins: origins}}
	}
	if a, b := fork(2), fork(3); a.Shared(b) != 5 || !a.Conflicts(b) {
		t.Errorf("REPLACED: the forks pass for equal up to position %d, want 5", a.Shared(b))
	}
}

// With this seed, a replica forgets an unused log that was set aside. It then has nothing to keep, and must take part.
func TestForgottenLogIsNotAside(t *testing.T) {
	w := newMeeting(t, 59460, map[string]int{})
	for range 40 {
		w.step()
	}
}

// Two voters with equal logs are each recovered alone, with clocks that are behind.
func TestRecoveriesWithLateClocks(t *testing.T) {
	r, a, b, _ := orderedVoters(t)
	r.update(a)
	for _, m := range []*Machine{a, b} {
		r.form(m)
		r.choose(m, m.cfg.Me, 1)
	}
	if familyOf(a) == familyOf(b) {
		t.Errorf("REPLACED: the data of both recoveries passes for the family %d", familyOf(a))
	}
}

// A cluster of two has one voter. Its file grows to three voters, and the new host has run alone.
func TestClusterOfTwoMeetsNewcomer(t *testing.T) {
	r := &ringOf{t: t}
	a := New(Config{Me: "a", ID: 1, Voters: []string{"a"}}, nil)
	b := New(Config{Me: "b", ID: 2, Voters: []string{"a"}}, nil)
	r.form(a, b)
	r.update(a)
	compact(a)
	epoch := a.Epoch()
	c := joined(r.alone("c", 3, true), "c", "a", "b", "c")
	a = joined(a, "a", "a", "b", "c")
	r.form(a, joined(b, "b", "a", "b", "c"), c)
	r.allVote(true)
	if c.Epoch() != epoch || !replaces(c) || replaces(a) {
		t.Errorf("HEALS: c has the data %d, and the cluster had %d", c.Epoch(), epoch)
	}
}

// Entries that the daemons make themselves are no use. The status tells the operator how to go on.
func TestUnusedMajorityWaitsForUsedData(t *testing.T) {
	r, a, b, _ := orderedVoters(t)
	r.update(a)
	epoch := a.Epoch()
	empty := []*Machine{replicaOf("a", 4), replicaOf("b", 5), replicaOf("c", 6)}
	r.form(empty...)
	port := update.Port{Name: "a", URL: "http://a:2379"}
	for _, update := range [][]byte{port.Append(nil), update.AppendLimit(nil, 1<<20), update.AppendRegister(nil, 7)} {
		r.order(empty[0], &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, update)}}})
	}
	r.form(a, empty[1], empty[2])
	why := empty[1].WhyWaiting().String()
	if !strings.Contains(why, "too few voters have the data of a; restart b, c with") {
		t.Errorf("REPLACED: b is %v, and says %q", empty[1].State(), why)
	}
	copies := a.Copies()
	if !copies[0].Newest || !copies[1].Blank {
		t.Errorf("the copies are %+v", copies)
	}
	r.form(a, b, empty[2])
	r.allVote(true)
	if empty[2].Epoch() != epoch {
		t.Errorf("HEALS: c has the data %d, want %d", empty[2].Epoch(), epoch)
	}
}

// The log of b is damaged before its first update of a user. It meets stray data, and no other voter.
func TestDamagedDataMayBeUsed(t *testing.T) {
	r, a, b, _ := orderedVoters(t)
	disk, _, _ := b.DurableState()
	r.update(a)
	b = New(b.cfg, disk.copyWith(Damaged))
	r.form(b, joined(r.alone("d", 4, true), "d", "a", "b", "c"))
	if b.State() != StateWaiting {
		t.Errorf("REPLACED: b is %v", b.State())
	}
}

// The chosen daemon is cut off before the others have its data. Their old data stays given up.
func TestChoiceOutlastsItsDonor(t *testing.T) {
	r, a, _, _ := orderedVoters(t)
	r.update(a)
	b, c := replicaOf("b", 5), replicaOf("c", 6)
	r.form(replicaOf("a", 4), b, c)
	r.update(b)
	r.form(a, b, c)
	var fx Effects
	err := b.Recover("a", 1e6, &fx)
	for _, m := range r.all {
		err = errors.Join(err, m.HandleMessage(r.now(), r.now(), "b", fx.Sends[0].Payload, &Effects{}))
	}
	if err != nil {
		t.Fatal(err)
	}
	r.form(b, c)
	if !strings.Contains(b.WhyWaiting().String(), "has chosen the data of a daemon that is not connected") {
		t.Errorf("COMMAND: b is %v, and says %q", b.State(), b.WhyWaiting())
	}
	r.form(a, b, c)
	r.allVote(true)
	if b.Epoch() != 1e6+1 {
		t.Errorf("COMMAND: b has the data %d", b.Epoch())
	}
}

// conflicting reports whether two members had logs that conflict when the configuration began.
func conflicting(m *Machine) bool {
	return slices.ContainsFunc(m.states, func(s logSummary) bool {
		return slices.ContainsFunc(m.states, func(o logSummary) bool {
			return s.ClusterID() == o.ClusterID() && s.Conflicts(&o.Report) && o.Conflicts(&s.Report)
		})
	})
}
