// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// copying is the state of the adversary of world_test.go that makes copies long, and disturbs them.
type copying struct {
	partBytes int // zero: a copy fits into one part
	resumed   map[evs.RingID]bool
}

// withSmallParts makes the copies of a world long.
func withSmallParts(w *world) { w.partBytes = 20 + w.r.IntN(100) }

// TestModelCopies plays the schedules of TestModel with copies that take many messages.
func TestModelCopies(t *testing.T) {
	var resumed atomic.Int64
	play := func(seed uint64, verbose bool) *world {
		w := newWorldWith(seed, verbose, withSmallParts).play(slices.Concat(copyActions, actions))
		resumed.Add(int64(len(w.resumed)))
		return w
	}
	eachSchedule(t, testlong.Size[uint64](t, 50, 300), 30_000, play)
	t.Logf("%d configurations with a resumed copy", resumed.Load())
	if testseed.Several() && resumed.Load() == 0 {
		t.Error("no copy was resumed")
	}
}

// rounds returns the time for a copy, which takes a round trip and a pause for each part.
func (c *copying) rounds(withOnePart int) int {
	if c.partBytes == 0 {
		return withOnePart
	}
	return 30 * withOnePart
}

func (c *copying) noteResumption(m *Machine) {
	d := &m.Download
	if m.state == StateCopying && m.Download.partBytes == 0 && !m.Download.answered && d.snapshot != nil {
		c.resumed[m.ring] = true
	}
}

var copyActions = []action{
	{3, func(w *world, d int) { w.daemons[d].replica.Download.DropQueued() }},
	{2, func(w *world, d int) { w.daemons[d].replica.Donor.ReleaseSnapshot(Outpaced, &Effects{}) }},
	{1, func(w *world, d int) { w.daemons[d].replica.Download.Restart() }},
	{4, (*world).interruptCopy},
}

// interruptCopy lets a daemon miss updates that the others replace by snapshots. Then configurations change while it
// copies, with updates in each.
func (w *world) interruptCopy(d int) {
	all := uint8(1<<len(w.daemons) - 1)
	work := func(set uint8, rounds int) {
		c := w.regroup(set)
		for range rounds {
			w.update(w.r.IntN(len(w.daemons)))
			w.settle(c, 1)
		}
	}
	w.late = 0
	w.slow = 0
	work(all&^(1<<d), 6)
	for i := range w.daemons {
		w.compact(i)
	}
	for range 1 + w.r.IntN(5) {
		work(all&^uint8(w.r.IntN(32)&w.r.IntN(32))|1<<w.r.IntN(len(w.daemons)), 2+w.r.IntN(8))
		if w.r.IntN(3) == 0 {
			w.crash(w.r.IntN(len(w.daemons)))
		}
	}
}

// copyTest delivers messages one by one, in virtual time. a, b and c vote, and d does not.
type copyTest struct {
	*ringOf
	a, b, c, d *Machine
	time       time.Duration
	queue      []queued
	troubles   []Transfer
	given      int // bytes of parts of snapshots
}

type queued struct {
	from    *Machine
	payload []byte
}

const (
	testPart     = 100
	testSnapshot = 100 * testPart
)

// newCopyTest returns replicas whose snapshots are at different positions.
func newCopyTest(t *testing.T) *copyTest {
	x := &copyTest{ringOf: &ringOf{t: t}, time: time.Hour}
	x.a, x.b = x.empty("a", 1), x.empty("b", 2)
	x.c, x.d = x.empty("c", 3), x.empty("d", 4)
	x.form(x.a, x.b, x.c, x.d)
	for _, m := range x.all {
		x.update(x.a)
		m.Compact(m.epoch, m.Committed(), stateAt(m))
	}
	return x
}

func (x *copyTest) empty(name string, id uint64) *Machine {
	return New(Config{Me: name, ID: id, Voters: []string{"a", "b", "c"}, PartBytes: testPart}, nil)
}

// stateAt returns a state that depends on the committed position.
func stateAt(m *Machine) [][]byte {
	return [][]byte{bytes.Repeat([]byte{byte(m.Committed())}, testSnapshot)}
}

func (x *copyTest) perform(m *Machine, fx *Effects) {
	for _, s := range fx.Sends {
		x.queue = append(x.queue, queued{m, s.Payload})
	}
	x.troubles = append(x.troubles, fx.Troubles...)
	err := m.CheckInvariants()
	if err != nil {
		x.t.Fatal(err)
	}
}

// change begins a configuration. The messages of the last one are lost.
func (x *copyTest) change(members ...*Machine) {
	x.n++
	x.all = members
	x.queue = nil
	var names []string
	for _, m := range members {
		names = append(names, m.cfg.Me)
	}
	for _, m := range members {
		var fx Effects
		conf := regular(evs.RingID{Seq: x.n, Rep: 1}, procs(names...))
		m.HandleSignal(&fx)
		m.HandleConfiguration(x.time, conf, 1000*x.n, &fx)
		x.perform(m, &fx)
	}
}

func (x *copyTest) put(size int) {
	x.queue = append(x.queue, queued{x.a, AppendUpdate(nil, bytes.Repeat([]byte("x"), size))})
}

// tick lets a millisecond pass, and delivers a message. The owners make their checkpoints.
func (x *copyTest) tick() {
	x.time += time.Millisecond
	for _, m := range x.all {
		var fx Effects
		if len(x.queue) > 0 {
			err := m.HandleMessage(x.time, x.time, x.queue[0].from.cfg.Me, x.queue[0].payload, &fx)
			if err != nil {
				x.t.Fatal(err)
			}
		}
		if m.Donor.Checkpoint() != 0 && m.Donor.Checkpoint() == m.Committed() {
			m.Compact(m.epoch, m.Committed(), stateAt(m))
		}
		if m.Deadline() != 0 && m.Deadline() <= x.time {
			m.Advance(x.time, &fx)
		}
		defer x.perform(m, &fx)
	}
	if len(x.queue) > 0 {
		p, _ := parse(x.queue[0].payload)
		if p.kind == kindSnapshot {
			x.given += len(p.entries)
		}
		x.queue = x.queue[1:]
	}
}

// until delivers messages until a condition holds. It returns the time that this has taken.
func (x *copyTest) until(what string, holds func() bool) time.Duration {
	x.t.Helper()
	began := x.time
	for !holds() {
		if x.time-began > time.Minute {
			x.t.Fatalf("COPY: %s does not happen", what)
		}
		x.tick()
	}
	return x.time - began
}

// copyHalf wipes c, and lets it copy half of the snapshot. It returns the donor, and the other voter.
func (x *copyTest) copyHalf() (donor, other *Machine) {
	x.c = x.empty("c", 5)
	x.change(x.a, x.b, x.c, x.d)
	x.until("half of the copy", func() bool { return x.given >= testSnapshot/2 })
	if x.c.Download.donor == "a" {
		return x.a, x.b
	}
	return x.b, x.a
}

// finish requires that a replica gets the log of another one, with so many bytes of snapshots in all.
func (x *copyTest) finish(m, other *Machine, wantGiven int) {
	x.t.Helper()
	x.until("the end of the copy", func() bool { return m.state.isInTerm() && len(x.queue) == 0 })
	got := slices.Concat(m.snapshot.State...)
	if m.Len() != other.Len() || m.base() != other.base() || !bytes.Equal(got, slices.Concat(other.snapshot.State...)) {
		x.t.Errorf("COPY: %s has %d entries after its snapshot at %d, or another state", m.cfg.Me, m.Len(), m.base())
	}
	if x.given < wantGiven || x.given > wantGiven+maxBatch*testPart {
		x.t.Errorf("COPY: the donors gave %d bytes, want %d", x.given, wantGiven)
	}
	if len(other.Transfers()) > 0 || other.Donor.KeepsSnapshot() {
		x.t.Errorf("COPY: after the copy, %s knows of %+v", other.cfg.Me, other.Transfers())
	}
}

func TestCopyResumes(t *testing.T) {
	x := newCopyTest(t)
	donor, _ := x.copyHalf()
	for range 3 {
		x.put(10)
		x.change(x.a, x.b) // c misses a term, and a snapshot is due
		x.put(10)
		x.until("an update", func() bool { return len(x.queue) == 0 })
		donor.Compact(donor.epoch, donor.Committed(), stateAt(donor))
		x.change(x.a, x.b, x.c)
		x.put(10)
		more := x.given + testPart
		x.until("a part", func() bool { return x.given >= more })
	}
	x.finish(x.c, donor, testSnapshot)
}

// Small entries let the batches grow, and large ones follow.
func TestBatchHasOneLargeEntry(t *testing.T) {
	x := newCopyTest(t)
	x.change(x.a, x.b)
	for range 4 * maxBatch {
		x.put(testPart)
	}
	for range 3 {
		x.put(data.LargeBytes)
	}
	x.until("the updates", func() bool { return len(x.queue) == 0 })
	x.change(x.a, x.b, x.c)
	x.until("the end of the copy", func() bool {
		queued := 0
		for _, q := range x.queue {
			queued += len(q.payload)
		}
		if queued > 2*data.LargeBytes {
			t.Fatalf("COPY: a batch has %d bytes", queued)
		}
		return x.c.state.isInTerm() && x.c.Len() == x.a.Len()
	})
}

// copyHalfWithoutVote is copyHalf for d. So the voters keep their majority without the donor.
func (x *copyTest) copyHalfWithoutVote() (others []*Machine) {
	x.d = x.empty("d", 5)
	x.change(x.a, x.b, x.c, x.d)
	x.until("half of the copy", func() bool { return x.given >= testSnapshot/2 })
	return slices.DeleteFunc([]*Machine{x.a, x.b, x.c}, func(m *Machine) bool { return m.cfg.Me == x.d.Download.donor })
}

func TestCopyGoesOnFromAnotherDonor(t *testing.T) {
	x := newCopyTest(t)
	others := x.copyHalfWithoutVote()
	x.change(others[0], others[1], x.d)
	x.finish(x.d, others[0], testSnapshot)
}

// The next donor has other bytes at the same position, as a later release might.
func TestCopyMixesNoSnapshots(t *testing.T) {
	x := newCopyTest(t)
	others := x.copyHalfWithoutVote()
	for _, m := range others {
		m.Compact(m.epoch, m.base(), [][]byte{make([]byte, testSnapshot)})
	}
	half := x.given
	x.change(others[0], others[1], x.d)
	x.finish(x.d, others[0], half+maxBatch*testPart+testSnapshot) // the first donor's batch is not taken
}

func TestStalledCopyReleasesItsSnapshot(t *testing.T) {
	x := newCopyTest(t)
	donor, _ := x.copyHalf()
	x.until("the next request", func() bool { return donor.Transfers()[0].Bytes == x.given })
	progress := donor.Transfers()
	if len(progress) != 1 || progress[0].Bytes < testSnapshot/2 || progress[0].Size != testSnapshot {
		t.Errorf("COPY: after %d bytes, the progress is %+v", x.given, progress)
	}
	x.change(x.a, x.b)
	took := x.until("the release", func() bool { return !donor.Donor.KeepsSnapshot() })
	if took < stallTime-time.Second || len(x.troubles) != 1 || x.troubles[0].Trouble != Stalled {
		t.Errorf("COPY: after %v, the reports are %+v", took, x.troubles)
	}
}

// A donor whose disk is short of room releases its snapshot. The copy moves to a donor with room.
func TestCopyLeavesDonorWithoutRoom(t *testing.T) {
	x := newCopyTest(t)
	donor, other := x.copyHalf()
	x.until("the end of the copy", func() bool {
		if len(x.queue) == 0 || x.time%(20*time.Millisecond) == 0 {
			var fx Effects
			x.put(10)
			donor.Donor.ReleaseSnapshot(NoRoom, &fx)
			donor.Compact(donor.epoch, donor.Committed(), stateAt(donor))
			x.perform(donor, &fx)
		}
		return x.c.state.isInTerm()
	})
	resumed := x.c.base() == other.base() && x.given <= testSnapshot+maxBatch*testPart
	reported := len(x.troubles) > 0 && x.troubles[0].Trouble == NoRoom
	if !resumed || !reported {
		t.Errorf("COPY: c has the snapshot at %d, and the reports are %+v", x.c.base(), x.troubles)
	}
}

// A writer sends its next update when the last one is delivered. The parts of a batch go first.
func TestCopyLeavesTimeForUpdates(t *testing.T) {
	for name, least := range map[string]float64{"c": 0.5, "d": 0.8} {
		x := newCopyTest(t)
		receiver := x.empty(name, 5)
		x.change(x.a, x.b, receiver)
		x.until("the first part", func() bool { return x.given > 0 })
		before := x.a.Len()
		x.until("the end of the copy", func() bool {
			if !slices.ContainsFunc(x.queue, func(q queued) bool { return kind(q.payload[1]) == kindUpdate }) {
				x.put(1)
			}
			return receiver.Download.snapshot != nil && receiver.Download.snapshot.Length >= testSnapshot*9/10
		})
		updates := int(x.a.Len() - before)
		parts := x.given/testPart - maxBatch // the last batch has no pause yet
		share := float64(updates) / float64(updates+parts)
		if share < least {
			t.Errorf("COPY: beside the copy of %s, updates get %.2f of the ring, want %.2f", name, share, least)
		}
	}
}

func TestDroppedUpdatesAreFetched(t *testing.T) {
	x := newCopyTest(t)
	donor, _ := x.copyHalf()
	for range 5 {
		x.put(50)
	}
	x.until("the updates", func() bool { return x.c.Download.Queued() >= 250 })
	x.c.Download.DropQueued()
	if x.c.Download.Queued() != 0 {
		t.Errorf("COPY: %d bytes are still queued", x.c.Download.Queued())
	}
	x.finish(x.c, donor, testSnapshot)
}

// The next donor's snapshot begins with the same bytes, but has another length.
func TestCopyEndsWithItsLastDonor(t *testing.T) {
	for _, size := range []int{testSnapshot - 250, testSnapshot + 250} {
		x := newCopyTest(t)
		others := x.copyHalfWithoutVote()
		for _, m := range others {
			m.Compact(m.epoch, m.base(), [][]byte{bytes.Repeat([]byte{byte(m.base())}, size)})
		}
		x.change(others[0], others[1], x.d)
		x.finish(x.d, others[0], size)
	}
}
