// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/update"
)

// passTerms begins more terms than a state carries.
func (w *world) passTerms(set uint8) {
	for range lineage.MaxOrigins + 5 {
		w.converge(set)
	}
}

// lineagesSent counts the lineages that the choice has needed in the configuration of a daemon.
func (w *world) lineagesSent(d int) (n int) {
	for _, e := range w.daemons[d].c.log {
		if p, err := parse(e.b); err == nil && p.kind == kindLineage && p.to == "" {
			n++
		}
	}
	return n
}

// Daemon b returns after many terms. It meets only c, which has got the early ones with a snapshot, and has restarted.
func TestLongAbsence(t *testing.T) {
	const (
		a = 1 << iota
		b
		c
	)
	for _, forks := range []bool{false, true} {
		w := fourWithOneVoter()
		w.converge(a | b)
		old := backup{w.daemons[0].disk.copyWith(Sound), 1000, 0}
		w.converge(a | b)
		w.compactHistory(1)
		if forks {
			w.revert(0, old)
		}
		w.passTerms(a)
		w.compactHistory(0)
		w.daemons[2].disk = nil
		w.crash(2)
		w.converge(a | c)
		usual := w.lineagesSent(2)
		w.changeVoter(0, "c")
		w.changeVoter(2, "a")
		w.crash(2)
		w.converge(a | c)
		usual += w.lineagesSent(2)
		commits := w.converge(b | c)
		isReported := w.daemons[1].replica.Replacements() != 0
		if !commits || isReported != forks || w.bad != "" {
			t.Errorf("DATA-6: fork: %t, reported: %t, commits: %t. %s", forks, isReported, commits, w.bad)
		}
		if usual != 0 || w.lineagesSent(2) != 1 {
			t.Errorf("usual changes need %d lineages, and the return %d; want 0 and 1", usual, w.lineagesSent(2))
		}
	}
}

// Both sides of a fork begin many terms. Their common change of the voters does not stop the quorum.
func TestOldForkAfterChangeOfVoters(t *testing.T) {
	w := fourWithOneVoter()
	w.converge(0b111)
	w.changeVoter(0, "b")
	w.changeVoter(0, "b")
	w.converge(0b111)
	old := backup{w.daemons[0].disk.copyWith(Sound), 1000, 0}
	w.changeVoter(0, "b")
	w.changeVoter(0, "c")
	w.revert(0, old)
	w.passTerms(0b110)
	w.passTerms(1)
	if !w.converge(0b111) || w.bad != "" || w.lineagesSent(0) != 2 {
		t.Errorf("DATA-28: after %d lineages: %v. %s", w.lineagesSent(0), w.daemons[1].replica.WhyWaiting(), w.bad)
	}
}

func TestLineageIsBounded(t *testing.T) {
	var l Lineage
	for p := range update.Position(lineage.MaxRemembered + 3) {
		noteOrigin(&l, p, appendTerm(nil, uint64(p), 1, evs.RingID{}))
	}
	got, err := parse(l.Append(appendTransfer(nil, kindLineage, evs.RingID{}, l.End(), "")))
	if err != nil || len(got.Lineage.Origins) != lineage.MaxRemembered || got.Lineage.From != 3 {
		t.Errorf("%d terms from position %d: %v", len(got.Lineage.Origins), got.Lineage.From, err)
	}
}

// An absent daemon knows that it has lost nothing exactly while the log remembers its last term.
func TestAbsenceAtTheBound(t *testing.T) {
	for _, missed := range []uint64{lineage.MaxRemembered - 1, lineage.MaxRemembered} {
		w := fourWithOneVoter()
		w.converge(0b11)
		disk := w.daemons[0].disk
		for clock := range missed - 1 {
			disk.append(appendTerm(nil, clock, disk.Epoch, evs.RingID{}))
		}
		w.crash(0)
		w.converge(1)
		w.compactHistory(0)
		w.forks.unknown = missed == lineage.MaxRemembered
		commits := w.converge(0b11)
		m := w.daemons[1].replica
		if !commits || m.replaced != 0 || (m.uncompared != 0) != w.forks.unknown || w.bad != "" {
			t.Errorf("DATA-6: %d terms, commits: %t, uncompared: %d. %s", missed, commits, m.uncompared, w.bad)
		}
	}
}
