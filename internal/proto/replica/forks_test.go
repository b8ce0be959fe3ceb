// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A disk goes back to an earlier content, and its daemon cannot notice that. A majority may then go on without
// committed updates. Here the state of a daemon is the list of the entries that it has applied. The judge demands that
//
//	MET       all daemons of a term apply the same entries, from the first one on
//	RENAMED   a daemon that gives up committed entries gets another name for the data, if the logs can be compared
//	REPORTED  it tells its owner to keep the old data, unless a snapshot has lost its lineage
//	TRACE     each update that leaves a disk is in the new log, or among the dropped ones
//	LIVE      with all daemons together, updates commit again

type forks struct {
	states  [][]string // that snapshots refer to
	longest map[evs.RingID][]string
	unknown bool // snapshots may lack their lineage, so daemons may be unable to compare
	renamed int
	dropped int
}

// past is what a daemon has applied.
type past struct {
	applied []string
	name    update.Epoch
	version uint64
	owes    bool // its next change must keep the old data
}

// entries returns the entries of a log before a position, with those that its snapshot replaces.
func (f *forks) entries(c *content, end update.Position) (all []string) {
	if c.snapshot != nil {
		all = slices.Clone(f.states[binary.BigEndian.Uint64(slices.Concat(c.snapshot.State...))])
	}
	for p := c.base(); p < end; p++ {
		all = append(all, string(c.log.at(p)))
	}
	return all
}

func isPrefix(a, b []string) bool { return len(a) <= len(b) && slices.Equal(a, b[:len(a)]) }

// judgeForks lets a daemon apply its log as package node does, and judges the result.
func (w *world) judgeForks(d int) {
	dm, f := &w.daemons[d], w.forks
	m := dm.replica
	if m.version != dm.version && !isPrefix(dm.applied, f.entries(&m.content, m.Len())) && !w.lacksLineage {
		f.renamed++
		dm.owes = dm.owes || slices.ContainsFunc(dm.applied, func(e string) bool { return w.purposes[e] != routine })
		if m.epoch == dm.name && !f.unknown {
			w.fail("RENAMED: daemon %s gives up committed entries of data %d, which keeps its name", w.names[d], m.epoch)
		}
	}
	if m.epoch != dm.name || m.Resets() != dm.resets {
		dm.applied = nil
	}
	dm.name, dm.resets, dm.version = m.epoch, m.Resets(), m.version
	if update.Position(len(dm.applied)) < m.base() {
		dm.applied = f.entries(&m.content, m.base())
	}
	for p := update.Position(len(dm.applied)); p < m.Committed(); p++ {
		dm.applied = append(dm.applied, string(m.log.at(p)))
	}
	if m.State() != StateStarted {
		return
	}
	switch longest := f.longest[m.ring]; {
	case isPrefix(dm.applied, longest):
	case isPrefix(longest, dm.applied):
		f.longest[m.ring] = slices.Clone(dm.applied)
	default:
		w.fail("MET: daemon %s has applied other entries than others in %v", w.names[d], m.ring)
	}
}

// judgeTrace judges a change before the disk takes it.
func (w *world) judgeTrace(d int, c *Change) {
	dm, f := &w.daemons[d], w.forks
	keepsCopy := c.Replaces || (f.unknown && c.Uncompared)
	if dm.owes && !keepsCopy {
		w.fail("REPORTED: daemon %s replaces committed entries without a copy", w.names[d])
	}
	if c.Uncompared && !f.unknown {
		w.fail("ALARM: daemon %s cannot compare its log, although all terms are remembered", w.names[d])
	}
	dm.owes = false
	if dm.written.Version == dm.replica.version {
		return
	}
	next := f.entries(&dm.replica.content, dm.replica.Len())
	for p := dm.disk.base(); p < dm.disk.log.length && !c.Replaces; p++ {
		e := dm.disk.log.at(p)
		isKept := p < update.Position(len(next)) && next[p] == string(e)
		isHidden := (keepsCopy || w.lacksLineage) && p < dm.replica.base()
		if kind(e[0]) != kindUpdate || isKept || isHidden {
			continue
		}
		f.dropped++
		if !slices.ContainsFunc(c.Dropped, func(x Dropped) bool { return x.Position == p && string(x.Update) == string(e[1:]) }) {
			w.fail("TRACE: daemon %s removes the update at %d from its disk", w.names[d], p)
		}
	}
}

func (w *world) compactHistory(d int) {
	dm, f := &w.daemons[d], w.forks
	i := slices.IndexFunc(f.states, func(s []string) bool { return slices.Equal(s, dm.applied) })
	if i < 0 {
		i, f.states = len(f.states), append(f.states, slices.Clone(dm.applied))
	}
	dm.replica.Compact(dm.name, update.Position(len(dm.applied)),
		[][]byte{binary.BigEndian.AppendUint64(nil, uint64(i))})
}

// restore lets some daemons commit updates, and gives one of them an earlier disk. It meets the others first.
func (w *world) restore(d int) {
	all := uint8(1<<len(w.daemons) - 1)
	set := 1<<d | uint8(w.r.IntN(int(all)+1))
	work := func(set uint8) {
		c := w.regroup(set)
		w.settle(c, 4)
		for range w.r.IntN(4) {
			w.update(d)
			w.settle(c, 1+w.r.IntN(3))
		}
	}
	work(set)
	b, ok := w.earlier(d)
	if !ok {
		return
	}
	dm := &w.daemons[d]
	dm.disk = b.durable.copyWith(Sound)
	if w.r.IntN(2) == 0 {
		dm.number, dm.jump = b.number, b.jump
	}
	w.logf("the disk of %s goes back to %d entries", w.names[d], dm.disk.log.length)
	w.crash(d)
	work(all&^set | 1<<d)
}

// reunite brings all daemons together until they commit.
func (w *world) reunite() {
	w.late, w.slow = 0, 0
	c := w.regroup(1<<len(w.daemons) - 1)
	for range w.rounds(100) {
		w.settle(c, 1)
		if w.bad != "" || !slices.ContainsFunc(w.daemons, func(dm daemon) bool {
			m := dm.replica
			return m.ring != c.ring || m.State() != StateStarted || m.Committed() < m.Len() || dm.written.Version != m.version
		}) {
			return
		}
	}
	for d, dm := range w.daemons {
		w.logf("%s is %v with %+v", w.names[d], dm.replica.State(), *dm.replica.ownReport())
	}
	w.fail("LIVE: all daemons are together, and updates do not commit")
}

// runForks plays one schedule. One disk goes back at a time.
func runForks(seed uint64, verbose bool) (w *world) {
	w = newWorldWith(seed, verbose, func(w *world) {
		w.forks = &forks{longest: map[evs.RingID][]string{}, unknown: w.r.IntN(4) == 0}
		w.named, w.leased = false, false
		for d := range w.durable {
			w.durable[d] = true
		}
		if seed%3 == 0 {
			withSmallParts(w)
		}
	})
	defer func() {
		if p := recover(); p != nil {
			w.fail("INVARIANT: %v", p)
		}
	}()
	// Without changes of the voters, one of two conflicting logs always has a majority.
	actions := slices.Concat(daemonActions[:len(daemonActions)-2], []action{{6, (*world).update}, {6, (*world).compactHistory}})
	if w.forks.unknown {
		actions = append(actions, action{4, (*world).forgetLineage}, action{8, func(w *world, d int) {
			w.compactHistory(d)
			w.save(d)
			w.forgetLineage(d)
		}})
	}
	play := func() {
		for range w.r.IntN(25) {
			a := actions[w.r.IntN(len(actions))]
			if w.r.IntN(10) < 2+a.weight {
				a.do(w, w.r.IntN(len(w.daemons)))
			}
		}
	}
	w.reunite()
	for range 1 + w.r.IntN(2) {
		play()
		w.restore(w.r.IntN(len(w.daemons)))
		play()
		w.reunite()
	}
	return w
}

// TestForks plays random schedules with disks that lose updates unnoticed.
func TestForks(t *testing.T) {
	var renamed, dropped atomic.Int64
	few := testlong.Size[uint64](t, 150, 500)
	eachSchedule(t, few, 5000, func(seed uint64, verbose bool) *world {
		w := runForks(seed, verbose)
		renamed.Add(int64(w.forks.renamed))
		dropped.Add(int64(w.forks.dropped))
		return w
	})
	t.Logf("%d daemons gave up committed entries, %d updates were dropped", renamed.Load(), dropped.Load())
	if testseed.Several() && (renamed.Load() == 0 || dropped.Load() == 0) {
		t.Error("no disk lost an update")
	}
}

// In this schedule, daemon a has a snapshot without a lineage, from the epoch after the first conflict. It restarts
// before it stores the epoch after the second one.
func TestSnapshotWithoutLineageBetweenConflicts(t *testing.T) {
	if w := runForks(533165311, true); w.bad != "" {
		t.Errorf("%s\n%s", w.bad, strings.Join(w.trace, "\n"))
	}
}
