// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/data"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// twoVoters returns a ring of the voters a and b, and of c. All have written their logs.
func twoVoters(t *testing.T, durable bool) (r *ringOf, a, b, c *Machine) {
	t.Helper()
	r = &ringOf{t: t, direct: true}
	replica := func(name string) *Machine {
		cfg := Config{Me: name, ID: uint64(name[0]), Voters: []string{"a", "b"}, Durable: durable, NewCluster: true}
		return New(cfg, nil)
	}
	a, b = replica("a"), replica("b")
	c = replica("c")
	r.form(a, b, c)
	r.writeAll(a, b, c)
	return r, a, b, c
}

// writeAll lets the replicas write their logs, and acknowledge that through the order.
func (r *ringOf) writeAll(all ...*Machine) {
	r.t.Helper()
	for _, m := range all {
		if m.cfg.Durable {
			fx := r.write(m)
			m.repeatHold(fx)
			r.order(m, fx)
		}
	}
}

func (r *ringOf) mustAdd(at *Machine, name string) {
	r.t.Helper()
	if err := r.addVoter(at, name); err != nil {
		r.t.Fatal(err)
	}
}

// If b and c alone committed the addition of c, only b of the old voters would have it. After the log of b has lost its
// end, a and b would continue without c, and so without the updates that only c has.
func TestThirdVoterNeedsBothOthers(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	before := b.Committed()
	r.mustAdd(b, "c")
	r.failDisk(a, DiskFails)
	r.update(b)
	r.writeAll(b, c)
	if b.Committed() != before {
		t.Fatalf("DATA-6: b has committed %d entries, although a has not written the addition", b.Committed()-before)
	}
	if why := c.WhyBlocked().String(); !c.Blocked() || !strings.Contains(why, "stop a, and") {
		t.Errorf("updates are blocked: %t, because %s", c.Blocked(), why)
	}
	if err := b.RemoveVoter("a", &Effects{}); !errors.Is(err, ErrCannotWrite) {
		t.Errorf("a further change returns %v", err)
	}
	if got := c.committedAnywhere(); got != before {
		t.Errorf("LIVE: reads wait for %d entries, but only %d can commit", got, before)
	}

	r.form(a, b, c)
	r.writeAll(b, c)
	if b.State() != StateHolding {
		t.Fatalf("DATA-6: in the next configuration, b is %v before a has written the addition", b.State())
	}
	r.writeAll(a)
	started(t, uint64(b.Len()), a, b, c)
	r.update(b)
	r.writeAll(b, c)
	started(t, uint64(b.Len()), a, b, c)
}

// An update that b and c have written commits as soon as a has written the addition.
func TestThirdVoterCountsAtOnce(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	r.mustAdd(b, "c")
	late := r.write(a)
	a.repeatHold(late)
	r.update(b)
	r.writeAll(b, c)
	r.order(a, late)
	started(t, uint64(b.Len()), a, b, c)
}

// Without a, the others cannot finish the addition. They wait as for a quorum, so that an operator can recover.
func TestPendingThirdVoter(t *testing.T) {
	r, _, b, c := twoVoters(t, true)
	r.mustAdd(b, "c")
	r.writeAll(b, c)
	r.form(b, c)
	if why := c.WhyWaiting().String(); c.State() != StateWaiting || !strings.Contains(why, "start a, or") {
		t.Fatalf("LIVE: c is %v: %s", c.State(), why)
	}
	if err := b.Recover("b", 5000, &Effects{}); err != nil {
		t.Error(err)
	}
}

// If b or c knows that the addition has committed, both continue without a, even after a loss of power.
func TestCommittedThirdVoter(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	r.mustAdd(b, "c")
	r.writeAll(b, c)
	unaware := restarted(b, Sound)
	_, mark := c.Since(Mark{})
	r.writeAll(a)
	change, _ := c.Since(mark)
	if change == nil || change.Committed != c.Len() {
		t.Fatalf("LIVE: the disk does not learn that the addition has committed: %+v", change)
	}
	b, c = unaware, restarted(c, Sound)
	r.form(b, c)
	r.passed += waitTime
	r.writeAll(b, c)
	if b.State() != StateStarted || b.Committed() != b.Len() {
		t.Errorf("LIVE: b is %v with %d of %d entries committed", b.State(), b.Committed(), b.Len())
	}
}

// A voter without a disk cannot lose the addition and still vote, so the addition need not wait for the other voter.
func TestThirdVoterInMemory(t *testing.T) {
	r, _, b, c := twoVoters(t, false)
	var fx Effects
	if err := b.AddVoter("c", &fx); err != nil {
		t.Fatal(err)
	}
	for _, m := range r.all {
		m.HandleSignal(&Effects{})
	}
	r.order(b, &fx)
	r.form(b, c)
	started(t, uint64(b.Len()), b, c)
}

// The entry that begins an epoch repeats the list, which must not hide a pending addition.
func TestThirdVoterInNewEpoch(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	r.mustAdd(b, "c")
	r.writeAll(b, c)
	c.epoch++ // as after an epoch that no quorum has stored
	c.lineage.Family = b.epoch
	epoch := b.epoch
	r.form(a, b, c)
	r.passed += waitTime
	r.writeAll(b, c)
	if b.epoch == epoch || b.State() != StateHolding {
		t.Fatalf("DATA-6: b is %v in epoch %d after %d, before a has written the addition", b.State(), b.epoch, epoch)
	}
	r.form(b, c)
	if b.State() != StateWaiting {
		t.Fatalf("DATA-6: b is %v without a", b.State())
	}
	r.form(a, b, c)
	r.writeAll(a, b, c)
	started(t, uint64(b.Len()), a, b, c)
}

// A recovery that gives three seats to the data of two voters is no addition, because it has given up their quorum.
func TestRecoveryWithThirdVoter(t *testing.T) {
	r, a, _, c := twoVoters(t, true)
	a.cfg.Voters = []string{"a", "b", "c"}
	successor := New(Config{Me: "b", ID: 1, Voters: a.cfg.Voters, Durable: true}, nil)
	r.form(a, successor, c)
	if err := r.command(a, func(fx *Effects) error { return a.Recover("a", 5000, fx) }); err != nil {
		t.Fatal(err)
	}
	r.passed += waitOf(data.MaxReadLease)
	r.writeAll(a, successor, c)
	started(t, uint64(a.Len()), a, successor, c)
}

// Only c has an uncommitted removal of a. a and b commit an update, which the disk of b then loses. So a has the only
// copy, and b must not continue as the single voter.
func TestDoubtDuringRemovalOfSecondVoter(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	removal := r.proposeRemoval(c, "a")
	short := restarted(b, Doubtful)
	r.all = []*Machine{c}
	r.order(c, removal)
	r.form(a, b)
	r.update(a)
	r.writeAll(a, b)
	r.form(short, c)
	if c.State() != StateWaiting {
		t.Fatalf("DATA-6: c is %v without a, which has the only copy of an update", c.State())
	}
	r.form(a, short, c)
	r.passed += waitTime
	r.writeAll(a, short, c)
	started(t, uint64(a.Len()), a, short, c)
}

// A change that cannot commit would block all further ones.
func TestChangeWithFailingDisk(t *testing.T) {
	r, a, b, c := twoVoters(t, true)
	r.failDisk(a, DiskFails)
	if why := b.WhyBlocked().String(); !strings.HasSuffix(why, "voters remove a") {
		t.Errorf("updates are blocked, because %s", why)
	}
	err := b.AddVoter("c", &Effects{})
	if !errors.Is(err, ErrCannotWrite) || !strings.Contains(err.Error(), "the disk of a fails") {
		t.Errorf("the addition of c returns %v", err)
	}
	if err = a.RemoveVoter("b", &Effects{}); !errors.Is(err, ErrCannotWrite) {
		t.Errorf("the removal of b returns %v", err)
	}

	r.order(b, r.proposeRemoval(b, "a"))
	r.writeAll(b)
	if err = b.AddVoter("a", &Effects{}); !errors.Is(err, ErrCannotWrite) {
		t.Errorf("the addition of a returns %v", err)
	}
	r.mustAdd(b, "c")
	r.writeAll(b, c)
	started(t, uint64(b.Len()), a, b, c)
}

// TestModelVoters plays schedules with two to five first voters, in which voters change while disks hang and logs lose
// their ends.
func TestModelVoters(t *testing.T) {
	var tears atomic.Int64
	play := func(seed uint64, verbose bool) *world {
		w := newWorldWith(seed, verbose, func(w *world) {
			w.ordered = 0
			w.voters = w.voters[:max(2, len(w.voters)-w.r.IntN(3))]
			for d := range w.durable {
				w.durable[d] = w.durable[d] || seed%4 != 0
			}
		})
		tear := func(w *world, d int) { tears.Add(int64(flag(w.changeAndTear(d)))) }
		return w.play(append([]action{{12, tear}}, actions...))
	}
	eachSchedule(t, testlong.Size[uint64](t, 100, 600), 30_000, play)
	if testseed.Several() && tears.Load() == 0 {
		t.Error("no log has lost a change of the voters")
	}
}

// changeAndTear changes the voters and sends an update while some disks hang. Then the log of d may lose both, and some
// daemons meet without the others. It reports whether the log has lost a change.
func (w *world) changeAndTear(d int) bool {
	all := 1 << len(w.daemons)
	w.late, w.slow = 0, 0
	c := w.regroup(uint8(all - 1))
	for range 2 {
		w.settle(c, 3)
		w.wait()
	}
	dm := &w.daemons[d]
	if !w.durable[d] || dm.disk == nil || !w.isSound() {
		return false
	}
	before, backups := dm.disk.copyWith(Doubtful), w.backups[w.diskOf(d)]
	list := dm.replica.voters()
	slow := uint8(w.r.IntN(all)&w.r.IntN(all)) &^ (1 << d)
	w.slow = slow
	for range 1 + w.r.IntN(2) {
		w.reelect(d)
		w.settle(c, 2)
		w.update(d)
		w.settle(c, 3)
	}
	hasChanged := dm.replica.voters().Since != list.Since
	isTorn := hasChanged && !w.few && w.recoveries == 0 && before.Epoch == dm.disk.Epoch
	if isTorn {
		dm.disk, w.backups[w.diskOf(d)] = before, backups
		w.logf("the log of %s loses its end", w.names[d])
	}
	w.meet(slow | 1<<d | uint8(w.r.IntN(all)&w.r.IntN(all)))
	return isTorn
}

// lacksWitness reports whether the best log adds a third voter, one of the other two does not count, and no connected
// daemon can vouch for the addition.
func (w *world) lacksWitness(set uint8, best *choice.Report, counting map[Voter]bool) bool {
	if seats(best.List) != 3 || seats(best.Previous) != 2 {
		return false
	}
	for d := range w.daemons {
		m := w.daemons[d].replica
		hasAddition := m.epoch == best.Epoch && m.voters().Since == best.List.Since &&
			slices.Equal(m.voters().Voters, best.List.Voters) && m.lastTerm == best.LastTerm
		inMemory := !w.durable[d] && best.Previous.HasName(w.names[d])
		knowsCommit := m.epoch == best.Epoch && m.committed >= best.List.Since
		if set&(1<<d) != 0 && (knowsCommit || (hasAddition && inMemory)) {
			return false
		}
	}
	return seated(best.Previous.Voters, counting) < quorumOf(best.Previous)
}

// A change of the voters is void if a later configuration delivers it, because other daemons hold the log there.
func TestLateChangeOfVoters(t *testing.T) {
	r, a, b, _ := orderedVoters(t)
	removal := r.proposeRemoval(a, "b")
	r.form(a, b)
	r.order(a, removal)
	if got := a.Voting(); len(got) != 3 || a.State() != StateStarted {
		t.Errorf("LIVE: a is %v, with the voters %v", a.State(), got)
	}
}
