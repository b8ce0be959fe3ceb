// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestModel") }

// state is a memory as the test sees it. The zero state belongs to an empty disk.
type state struct {
	epoch     update.Epoch
	committed update.Position
	last      evs.RingID
	log       []string
}

func (s *state) String() string {
	return fmt.Sprintf("data %d, last %v, committed %d, log %q", s.epoch, s.last, s.committed, s.log)
}

func (s *state) equal(t *state) bool {
	return s.epoch == t.epoch && s.committed == t.committed && s.last == t.last && slices.Equal(s.log, t.log)
}

// since is the change from the log of an earlier state, of which the entries before from still stand.
func (s *state) since(from int) *replica.Change {
	return &replica.Change{Epoch: s.epoch, LastTerm: s.last, Committed: s.committed, From: update.Position(from), Entries: func(yield func([]byte) bool) {
		for _, e := range s.log[from:] {
			if !yield([]byte(e)) {
				return
			}
		}
	}}
}

// snapshot returns a snapshot at a position. Its state has the entries that it replaces, as in a record.
func (s *state) snapshot(at int) *replica.Snapshot {
	snap := &replica.Snapshot{At: update.Position(at), List: replica.List{Since: 3, Voters: []replica.Voter{{Name: "a", ID: 1}, {Name: "bc", ID: 2}}}}
	b := []byte{}
	for _, e := range s.log[:at] {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(e))), e...)
	}
	snap.State, snap.Length = [][]byte{b}, len(b)
	return snap
}

// whole is the change with all of the state, and a snapshot unless at is zero.
func (s *state) whole(at int) *replica.Change {
	c := s.since(at)
	if c.Whole = true; at > 0 {
		c.Snapshot = s.snapshot(at)
	}
	return c
}

func healthOf(mem *replica.DurableState) replica.Health {
	if mem == nil {
		return replica.Sound
	}
	return mem.Health
}

func stateOf(mem *replica.DurableState) *state {
	s := new(state)
	if mem != nil && mem.Epoch != 0 {
		sound := *mem
		sound.Health = replica.Sound
		c, _ := replica.New(replica.Config{}, &sound).Since(replica.Mark{})
		s.epoch, s.last, s.committed = c.Epoch, c.LastTerm, c.Committed
		if c.Snapshot != nil {
			for e := range (&record{entries: c.Snapshot.State[0]}).change(0).Entries {
				s.log = append(s.log, string(e))
			}
			want := s.snapshot(len(s.log))
			want.Lineage = c.Snapshot.Lineage
			if !reflect.DeepEqual(c.Snapshot, want) {
				panic(fmt.Sprintf("a snapshot has changed: %v", c.Snapshot))
			}
		}
		for e := range c.Entries {
			s.log = append(s.log, string(e))
		}
	}
	return s
}

// writer is a replica with its log.
type writer struct {
	r       *rand.Rand
	now     state
	same    int // entries from here on differ from those on disk
	updates uint32
	epoch   update.Epoch // name of the newest data
}

// update makes the changes of a replica between two writes.
func (w *writer) update() {
	s := &w.now
	s.log = slices.Clip(s.log)
	switch k := w.r.IntN(40); {
	case k == 0 || s.epoch == 0 || len(s.log) > 60: // new data begin
		w.epoch++
		*s = state{epoch: w.epoch}
		w.same = 0
	case k == 1: // a daemon without a disk gets its memory from here
		*s = state{}
		w.same = 0
		return
	case k < 8: // another log
		p := int(s.committed) + w.r.IntN(len(s.log)-int(s.committed)+1)
		s.log = slices.Clip(s.log[:p])
		s.last = evs.RingID{Seq: s.last.Seq + 1, Rep: evs.Incarnation(w.r.Uint64())}
		w.same = min(w.same, p)
	}
	for range w.r.IntN(5) {
		e := make([]byte, 5, 2000)
		e[0] = 0 // an update
		w.updates++
		binary.BigEndian.PutUint32(e[1:], w.updates)
		if w.r.IntN(8) == 0 {
			e = e[:5+w.r.IntN(1500)]
		}
		s.log = append(s.log, string(e))
	}
	s.committed += update.Position(w.r.IntN(len(s.log) - int(s.committed) + 1))
}

// change returns the next write. Sometimes a snapshot replaces old entries: it is written before, if the disk has these
// entries, or together with the change.
func (w *writer) change(l anyLog) *replica.Change {
	s, at := &w.now, 0
	if s.committed > 0 {
		at = 1 + w.r.IntN(int(s.committed))
	}
	switch k := w.r.IntN(10); {
	case at == 0 || k > 1:
	case k == 0 && at <= w.same:
		if l.Snapshot(s.epoch, s.snapshot(at)) == nil {
			l.Compact(s.epoch, update.Position(at))
		}
	default:
		c := s.since(max(w.same, at))
		c.Snapshot = s.snapshot(at)
		return c
	}
	return s.since(w.same)
}

// TestModel repeatedly cuts the power and kills processes. Everything that Write has reported is there afterwards.
func TestModel(t *testing.T) {
	losses, written, segments := 0, 0, 0
	for seed := range testseed.Of(t, 25, 100) {
		r := rand.New(rand.NewPCG(seed, 5))
		d := newDisk(r)
		if r.IntN(2) == 0 {
			d.faults = 5 + r.IntN(100)
		}
		w := writer{r: r}
		possible := []state{{}} // the last reported one, and later attempts
		stopped := false        // or crashed, after a write that succeeded
		for range 50 {
			l, mem, err := Open(d, 7)
			if err != nil || healthOf(mem) == replica.Damaged {
				t.Fatalf("seed %d: OPEN: %v", seed, cmp.Or(err, l.Damage()))
			}
			if stopped && healthOf(mem) != replica.Sound {
				t.Fatalf("seed %d: OPEN: after a stop between two writes: %v", seed, l.Damage())
			}
			got := stateOf(mem)
			if !slices.ContainsFunc(possible, func(s state) bool { return s.equal(got) }) {
				t.Errorf("seed %d: LOST: the disk has\n%v\nnot one of", seed, got)
				for _, s := range possible {
					t.Errorf("%v", &s)
				}
				t.FailNow()
			}
			w.now, w.same = *got, len(got.log)
			l.limit = uint64(r.IntN(10000))
			l.SetFilling(r.IntN(4) > 0)
			d.left = r.IntN(60)
			for stopped = false; d.left >= 0; {
				w.update()
				err := l.Write(w.change(l))
				if err == nil {
					possible = possible[:0]
					w.same = len(w.now.log)
					written++
				}
				possible = append(possible, w.now)
				if r.IntN(20) == 0 {
					stopped = l.Stop() == nil && err == nil
					break
				}
				if stopped = err == nil && r.IntN(20) == 0; stopped {
					break // a crash, which leaves the filler
				}
			}
			if err := l.Check(d.open); err != nil {
				t.Fatalf("seed %d: CHECK: %v", seed, err)
			}
			if len(d.refused) > 0 {
				t.Fatalf("seed %d: the log has renamed or removed open files: %v", seed, d.refused)
			}
			segments = max(segments, len(l.segments))
			power := r.IntN(4) > 0
			d.restart(power)
			if power {
				losses++
			}
		}
	}
	t.Logf("%d losses of power, %d changes written, up to %d segments", losses, written, segments)
}
