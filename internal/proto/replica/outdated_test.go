// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A cluster grows, shrinks and recovers, with interruptions. Then a member returns with an old directory, runs alone,
// and meets the others. The judge demands the rules of forks_test.go, and
//
//	DATA-28  a connected quorum keeps its users' updates, and continues unless the directory is from before a recovery
//	DATA-28  without a quorum, no daemon gives up a committed change of the voters

func newOldDirectoryWorld(seed uint64, verbose bool) *world {
	return newWorldWith(seed, verbose, func(w *world) {
		w.forks = &forks{longest: map[evs.RingID][]string{}}
		w.ordered = 0
		w.named, w.leased = false, false
		w.voters = w.voters[:1+2*w.r.IntN(2)]
		for d := range w.durable {
			w.durable[d] = true
		}
	})
}

// converge lets some daemons form a configuration and take a user's update. It reports whether that has committed.
func (w *world) converge(set uint8) bool {
	w.late, w.slow = 0, 0
	return w.useIn(w.regroup(set))
}

func (w *world) useIn(c *conf) bool {
	w.updates++
	w.operate(bits.TrailingZeros8(c.members), fmt.Appendf(nil, "\xffuser %d", w.updates))
	for range w.rounds(100) {
		w.pass(checkpointTime)
		w.settle(c, 3)
		started, waiting := 0, 0
		for _, dm := range w.daemons {
			m := dm.replica
			isIdle := m.ring == c.ring && dm.read == len(c.log) && len(dm.out) == 0
			started += int(flag(isIdle && m.State() == StateStarted && m.Committed() == m.Len()))
			waiting += int(flag(isIdle && m.State() == StateWaiting))
		}
		if started+waiting == bits.OnesCount8(c.members) {
			return started > 0
		}
	}
	return false
}

// repair lets an operator recover the data of daemon d, unless a set of daemons has a quorum.
func (w *world) repair(d int, set uint8) {
	if w.converge(set | 1<<d) {
		return
	}
	var fx Effects
	w.confs++
	if w.daemons[d].replica.Recover(w.names[d], w.confs<<16, &fx) == nil {
		w.logf("an operator chooses %s", w.names[d])
		w.recoveries++
		w.propose(d, &fx)
		w.useIn(w.daemons[d].c)
	}
}

// changeVoter adds or removes a voter through daemon d.
func (w *world) changeVoter(d int, name string) {
	var fx Effects
	if w.daemons[d].replica.AddVoter(name, &fx) != nil {
		_ = w.daemons[d].replica.RemoveVoter(name, &fx) // the schedule need not be valid
	}
	w.propose(d, &fx)
	w.useIn(w.daemons[d].c)
}

// revert restarts a daemon with an old directory. Its restarts can raise its ring number above all others.
func (w *world) revert(d int, b backup) {
	dm := &w.daemons[d]
	dm.disk, dm.number = b.durable.copyWith(Sound), b.number+uint64(w.r.IntN(3))*1000
	dm.jump = b.jump
	w.logf("the disk of %s goes back to %d entries, with %v", w.names[d], dm.disk.log.length, dm.disk.lists)
	w.crash(d)
}

func (w *world) liveThroughChanges() {
	all := uint8(1<<len(w.daemons) - 1)
	w.converge(all)
	for range 5 + w.r.IntN(20) {
		d := w.r.IntN(len(w.daemons))
		switch n := w.r.IntN(200); {
		case n < 70:
			w.converge(all)
			w.changeVoter(d, w.names[w.r.IntN(len(w.names))])
		case n < 100:
			daemonActions[len(daemonActions)-1-n%2].do(w, d) // an interrupted change
		case n < 120:
			w.compactHistory(d)
		case n < 126:
			w.repair(d, uint8(w.r.IntN(int(all))))
			w.repair(d, all)
		case n < 127: // the lineages forget where the logs part
			for range lineage.MaxOrigins {
				w.converge(all)
			}
		default:
			daemonActions[w.r.IntN(len(daemonActions))].do(w, d)
		}
	}
	w.repair(0, all)
}

// returnWithOldDirectory reports whether both sides had a quorum.
func (w *world) returnWithOldDirectory() (wasSplit bool) {
	all := uint8(1<<len(w.daemons) - 1)
	d := w.r.IntN(len(w.daemons)) * w.r.IntN(2)
	backups := w.backups[w.diskOf(d)]
	rest := all &^ (1 << d)
	witness := &w.daemons[bits.TrailingZeros8(rest)]
	hasQuorum := w.converge(rest)
	w.revert(d, backups[w.r.IntN(1+w.r.IntN(len(backups)))])
	terms := w.r.IntN(4)
	if w.r.IntN(20) == 0 {
		terms = 2 * lineage.MaxOrigins // its lineage forgets the fork
	}
	for range terms {
		wasSplit = w.converge(1<<d) && hasQuorum
	}
	old, before := w.daemons[d].replica, slices.Clone(witness.applied)
	isRelated := old.Family() == witness.replica.Family()
	since := witness.replica.voters().Since
	lacksChange := witness.replica.Agreed() && !isPrefix(before[:since], w.forks.entries(&old.content, old.Len()))
	commits := w.converge(all)
	for p, e := range before {
		isKept := p < len(witness.applied) && witness.applied[p] == e
		isProtected := hasQuorum || (isRelated && lacksChange)
		if isProtected && strings.Contains(e, "\xffuser") && !isKept {
			w.fail("DATA-28: the old directory of %s has replaced the update at %d", w.names[d], p)
		}
	}
	if hasQuorum && isRelated && !commits {
		w.fail("DATA-28: the old directory of %s stops a quorum: %v", w.names[d], witness.replica.WhyWaiting())
	}
	return wasSplit
}

func TestOldDirectories(t *testing.T) {
	var splits, recoveries atomic.Int64
	play := func(seed uint64, verbose bool) *world {
		w := newOldDirectoryWorld(seed, verbose)
		w.liveThroughChanges()
		splits.Add(int64(flag(w.bad == "" && w.returnWithOldDirectory())))
		recoveries.Add(int64(w.recoveries))
		return w
	}
	eachSchedule(t, testlong.Size[uint64](t, 20, 300), 3000, play)
	t.Logf("%d old directories had a quorum beside the cluster's, after %d recoveries", splits.Load(), recoveries.Load())
	if testseed.Several() && !t.Failed() && min(splits.Load(), recoveries.Load()) == 0 {
		t.Error("the model did nothing")
	}
}

func fourWithOneVoter() *world {
	w := newOldDirectoryWorld(0, false)
	for seed := uint64(1); len(w.daemons) != 4 || len(w.voters) != 1; seed++ {
		w = newOldDirectoryWorld(seed, false)
	}
	return w
}

// grownAndReverted returns four daemons. The voters have grown from a to a, b and c, and a has its old directory again.
func grownAndReverted() *world {
	w := fourWithOneVoter()
	w.converge(0b1111)
	old := backup{w.daemons[0].disk.copyWith(Sound), 1000, 0}
	w.converge(0b111)
	w.changeVoter(0, "b")
	w.changeVoter(0, "c")
	w.revert(0, old)
	return w
}

// An old directory also loses if it has begun so many terms alone that its lineage has forgotten the fork.
func TestOldDirectoryAfterManyTerms(t *testing.T) {
	w := grownAndReverted()
	for range 2 * lineage.MaxOrigins {
		w.converge(1)
	}
	before := slices.Clone(w.daemons[1].applied)
	if !w.converge(0b111) || !isPrefix(before, w.daemons[1].applied) || w.bad != "" {
		t.Errorf("DATA-28: the quorum stops, or loses updates: %s", w.bad)
	}
}

// The only voter returns with an old directory, and begins so many terms alone that it forgets the fork.
// Snapshots hide the entries. The others must keep their files, which have the only trace of the lost update.
func TestForgottenForkKeepsCopy(t *testing.T) {
	w := fourWithOneVoter()
	w.converge(0b11)
	old := backup{w.daemons[0].disk.copyWith(Sound), 1000, 0}
	w.converge(0b11)
	w.compactHistory(1)
	w.revert(0, old)
	for range 2 * lineage.MaxOrigins {
		w.converge(1)
	}
	w.compactHistory(0)
	m := w.daemons[0].replica // as after more than MaxRemembered terms
	m.lineage = m.lineage.Last(lineage.MaxOrigins)
	m.snapshot.Lineage = m.snapshot.Lineage.Last(lineage.MaxOrigins)
	w.forks.unknown = true
	if !w.converge(0b11) || w.forks.renamed == 0 || w.bad != "" {
		t.Errorf("DATA-6: %d daemons gave up entries: %s", w.forks.renamed, w.bad)
	}
}

// Writes wait if the newer list lacks its quorum, or if both logs have changed their lists. An operator ends that.
func TestOldDirectoryWaits(t *testing.T) {
	const (
		a = 1 << iota
		b
		c
		d
	)
	for _, changesToo := range []bool{false, true} {
		w := grownAndReverted()
		w.converge(a | d)
		set, want := uint8(a|b), "the data of a is from before a change of the voters"
		if changesToo {
			w.changeVoter(0, "d")
			set, want = a|b|c|d, "have changed the voters"
		}
		before := slices.Clone(w.daemons[1].applied)
		commits := w.converge(set)
		why := w.daemons[0].replica.WhyWaiting().String()
		copies := w.daemons[0].replica.Copies()
		isRanked := copies[0].Unrelated && (changesToo || (copies[1].Newest && strings.Contains(why, "start c")))
		if commits || !strings.Contains(why, want) || !isRanked {
			t.Errorf("DATA-28: commits: %t; the advice is %q, and the copies are %+v", commits, why, copies)
		}
		w.repair(1, set)
		if !isPrefix(before, w.daemons[0].applied) || w.bad != "" {
			t.Errorf("the operator's choice does not win: %s", w.bad)
		}
	}
}
