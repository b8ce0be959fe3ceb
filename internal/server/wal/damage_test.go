// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// historyBase is the position of the snapshot of history.
const historyBase = 4

var someLineage, _ = replica.ParseLineage([]byte{0, 0, 0, 0, 0, 0, 0, 5, 0, 1, 2, 9, 9, 9, 9})

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func reopen(t testing.TB, d Dir) (*Log, *replica.DurableState) {
	t.Helper()
	l, mem, err := Open(d, 7)
	must(t, err)
	return l, mem
}

// grow writes one more entry.
func (s *state) grow(t testing.TB, l *Log) {
	t.Helper()
	s.committed = update.Position(len(s.log))
	s.log = append(s.log, fmt.Sprintf("\x00entry %d", len(s.log)))
	must(t, l.Write(s.since(len(s.log)-1)))
}

// history returns a disk with a snapshot and several segments, after an orderly stop or a kill.
func history(t testing.TB, stop bool) (*disk, *state) {
	d, s := newDisk(nil), &state{epoch: 5}
	l, _ := reopen(t, d)
	l.limit = 250
	for i := range 12 {
		if i == 6 {
			snapshot := s.snapshot(historyBase)
			snapshot.Lineage = someLineage
			must(t, l.Snapshot(s.epoch, snapshot))
			l.Compact(s.epoch, historyBase)
		}
		s.grow(t, l)
	}
	if stop {
		must(t, l.Stop())
	}
	return d, s
}

// harms returns the file without each of its ends, with a flipped bit in each byte, and removed.
func harms(b []byte) (list [][]byte) {
	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 1 << ((i + 3) % 8) // the digit of a segment's version becomes 3
		list = append(list, b[:i], flipped)
	}
	return append(list, nil)
}

func (d *disk) sorted() []string { return slices.Sorted(maps.Keys(d.now)) }

// TestEachDamage: whatever happens to one file, the memory is complete or says that it is not. The only exception is a
// log that a kill has left, and that loses whole records at its end.
func TestEachDamage(t *testing.T) {
	for _, stop := range []bool{true, false} {
		good, s := history(t, stop)
		files, _ := list(good)
		last := files.segments[len(files.segments)-1].name()
		for _, name := range good.sorted() {
			for i, b := range testlong.Cases(t, 7, harms(good.now[name].now)) {
				d := good.clone(nil)
				running, _ := reopen(t, d)
				d.put(name, b)
				if err := running.Check(d.open); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
					t.Fatalf("CHECK: %s, harm %d: %v", name, i, err)
				}
				l, mem := reopen(t, d)
				got, health := stateOf(mem), healthOf(mem)
				isLog := strings.HasPrefix(name, "log-") || strings.HasPrefix(name, "snapshot-")
				wholeRecords := !stop && name == last && len(b) > headerBytes && bytes.HasSuffix(b, []byte(got.log[len(got.log)-1]))
				switch {
				case len(got.log) > len(s.log) || !slices.Equal(got.log, s.log[:len(got.log)]):
					t.Fatalf("%s, harm %d: %v is no prefix", name, i, got)
				case !isLog && (health != replica.Sound || !got.equal(s)):
					t.Fatalf("%s, harm %d: %v", name, i, l.Damage())
				case !got.equal(s) && health != replica.Damaged && (stop || health == replica.Sound && !wholeRecords):
					t.Fatalf("UNNOTICED: stop %v, %s, harm %d: health %v with %v", stop, name, i, health, got)
				}
				must(t, l.Stop())
				if _, again := reopen(t, d); healthOf(again) != health || !stateOf(again).equal(got) {
					t.Fatalf("%s, harm %d: the next start finds %v", name, i, healthOf(again))
				}
				if after, _ := d.Read(name); isLog && !bytes.Equal(after, b) {
					t.Fatalf("%s, harm %d: Open has changed the file", name, i)
				}
				if _, _, err := parseBounds(d.now[boundsFile].now); err != nil {
					t.Fatalf("%s, harm %d: the bounds are not restored", name, i)
				}
			}
		}
	}
}

// TestLostSegmentAfterFailedSync: a failed write can leave a whole record. The next segment has a record with the same
// number and other entries, and the old one must not pass for it.
func TestLostSegmentAfterFailedSync(t *testing.T) {
	for _, entries := range [][]string{{"\x00failed", "\x00acknowledged"}, {"\x00of a later term"}} {
		for _, later := range []string{"", "close write", "restart write", "write restart write"} {
			d, s := &booted{disk: newDisk(nil)}, &state{epoch: 5}
			l, _ := reopen(t, d)
			s.grow(t, l)
			s.grow(t, l)
			s.log, d.failSync = append(s.log, "\x00failed"), true
			if l.Write(s.since(2)) == nil {
				t.Fatal("the write did not fail")
			}
			s.log = append(s.log[:2], entries...)
			must(t, l.Write(s.since(2)))
			name := l.segments[len(l.segments)-1].name()
			for step := range strings.FieldsSeq(later) {
				switch step {
				case "write":
					s.grow(t, l)
				case "close":
					l.Close()
				case "restart":
					l.Close()
					l, _ = reopen(t, d)
				}
			}
			l.Close()
			if _, mem := reopen(t, d); mem.Health != replica.Sound || !stateOf(mem).equal(s) {
				t.Errorf("WRONG: %q, then %q: health %v with %v", entries, later, mem.Health, stateOf(mem))
			}
			d.put(name, nil)
			if _, mem := reopen(t, d); mem.Health != replica.Damaged {
				t.Errorf("UNNOTICED: %q, then %q: health %v with %v", entries, later, mem.Health, stateOf(mem))
			}
		}
	}
}

// interruptedRetry returns a log whose write has failed, and whose retry has got only some operations of the disk.
func interruptedRetry(t *testing.T, r *rand.Rand, steps int) (*disk, *Log) {
	d, s := newDisk(r), &state{epoch: 5}
	l, _ := reopen(t, d)
	s.grow(t, l)
	s.log = append(s.log, "\x00retried")
	for _, d.left = range []int{0, steps} {
		_ = l.Write(s.since(1))
	}
	l.Close()
	d.restart(false)
	return d, l
}

// TestPowerLossAfterRetry: a process ends before it syncs the name of a segment. The next one builds on that segment.
func TestPowerLossAfterRetry(t *testing.T) {
	testlong.Test(t, "a long simulation")
	r := rand.New(rand.NewPCG(1, 2))
	for steps := range 18 * 24 * 10 {
		d, _ := interruptedRetry(t, r, steps%18)
		l, mem := reopen(t, d)
		s := stateOf(mem)
		s.log, d.left = append(s.log, "\x00next"), steps/18%24
		err := l.Write(s.since(len(s.log) - 1))
		d.restart(true)
		l, mem = reopen(t, d)
		if healthOf(mem) == replica.Damaged || (err == nil && !stateOf(mem).equal(s)) {
			t.Fatalf("LOST: case %d: %v with %v", steps, l.Damage(), stateOf(mem))
		}
	}
}

// TestDiscardAfterRetry: the bounds rely on numbers that never fall, also below those of a failed write.
func TestDiscardAfterRetry(t *testing.T) {
	for steps := range 18 {
		d, l := interruptedRetry(t, rand.New(rand.NewPCG(1, 2)), steps)
		reader, _ := reopen(t, d)
		must(t, l.Discard())
		if l.next < reader.next {
			t.Errorf("NUMBER: %d steps: the next record is %d, but %d was on disk", steps, l.next, reader.next-1)
		}
	}
}

// TestEachDamageAfterRestart: a restart writes a segment with a new number, and the note of the stop before it proves
// nothing about its tail.
func TestEachDamageAfterRestart(t *testing.T) {
	d, s := history(t, true)
	l, _ := reopen(t, d)
	s.grow(t, l)
	s.grow(t, l)
	name := l.segments[len(l.segments)-1].name()
	b := d.now[name].now
	d.put(segmentsFile, nil) // earlier releases have only the bounds
	for health, b := range map[replica.Health][]byte{replica.Doubtful: b[:len(b)-1], replica.Damaged: nil} {
		d.put(name, b)
		if _, mem := reopen(t, d); mem.Health != health {
			t.Errorf("UNNOTICED: got health %v, want %v", mem.Health, health)
		}
	}
}

// TestEachDamageAfterRelease: an earlier release can replace the last segment, and repeat the noted record's number.
func TestEachDamageAfterRelease(t *testing.T) {
	d, _ := history(t, true)
	daemon, noted, _ := parseBounds(d.now[boundsFile].now)
	name := segment{first: noted.segment}.name()
	d.put(name, append(d.now[name].now, "torn"...))
	noted.marker++
	must(t, (&Log{dir: d, id: daemon}).writeBounds(noted))
	if _, mem := reopen(t, d); mem.Health != replica.Doubtful {
		t.Errorf("UNNOTICED: got health %v", mem.Health)
	}
}

// TestRepair cuts the power at each step of the write that replaces damaged files.
func TestRepair(t *testing.T) {
	good, old := history(t, true)
	r := rand.New(rand.NewPCG(1, 2))
	for _, name := range good.sorted() {
		b := good.now[name].now
		for _, harmed := range [][]byte{nil, b[:len(b)/2], append(appendHeader(nil, 8, 1, 10), b[min(len(b), headerBytes):]...)} {
			damaged := good.clone(nil)
			damaged.put(name, harmed)
			l, mem := reopen(t, damaged)
			if mem.Health != replica.Damaged {
				continue
			}
			if err := l.Write(old.since(len(old.log))); !errors.Is(err, errPartial) {
				t.Fatalf("a change that needs the damaged files: %v", err)
			}
			for _, base := range []int{0, 2, historyBase, 9} {
				for steps := 0; !repairs(t, damaged.clone(r), old, base, steps); steps++ {
				}
			}
		}
	}
}

// repairs writes a whole memory with so many steps, and reports whether they were enough.
func repairs(t *testing.T, d *disk, old *state, base, steps int) bool {
	t.Helper()
	s := &state{epoch: old.epoch, committed: old.committed, log: append(slices.Clone(old.log), "\x00more")}
	l, _ := reopen(t, d)
	d.left = steps
	err := l.Write(s.whole(base))
	enough := d.left >= 0
	if enough && (len(d.now) != 3+2*min(base, 1) || l.Damage() != nil || l.Check(d.open) != nil) {
		t.Fatalf("REPAIR: base %d: the files are %v", base, d.sorted())
	}
	d.restart(true)
	_, mem := reopen(t, d)
	got := stateOf(mem)
	if whole := mem.Health == replica.Sound && got.equal(s); !whole && err == nil {
		t.Fatalf("REPAIR: base %d: health %v with %v", base, mem.Health, got)
	}
	if mem.Health != replica.Damaged && !got.equal(s) && !got.equal(old) {
		t.Fatalf("REPAIR: base %d, %d steps: health %v with %v", base, steps, mem.Health, got)
	}
	return enough
}

// TestRepairOfOlderFiles: the new segment has a number above the bounds, however much of the log is missing.
func TestRepairOfOlderFiles(t *testing.T) {
	d, s := history(t, true)
	files, _ := list(d)
	d.put(files.segments[len(files.segments)-1].name(), nil)
	l, _ := reopen(t, d)
	must(t, l.Write(s.whole(0)))
	if first := l.segments[0].first; first <= uint64(len(s.log)) {
		t.Errorf("REPAIR: the log goes on with record %d of %d", first, len(s.log))
	}
}

// TestRepairWhileRunning: a whole change needs none of the files.
func TestRepairWhileRunning(t *testing.T) {
	good, s := history(t, true)
	for _, name := range good.sorted() {
		d, s := good.clone(nil), &state{epoch: s.epoch, log: slices.Clone(s.log)}
		l, _ := reopen(t, d)
		s.grow(t, l)
		d.put(name, []byte("something else"))
		must(t, l.Write(s.whole(historyBase)))
		s.grow(t, l)
		must(t, l.Check(d.open))
		if _, mem := reopen(t, d); mem.Health != replica.Sound || !stateOf(mem).equal(s) {
			t.Errorf("REPAIR: %s: got %v, want %v", name, stateOf(mem), s)
		}
	}
}

// TestPrefix: without its snapshot, a log still has the entries that its segments have from the beginning.
func TestPrefix(t *testing.T) {
	d, s := newDisk(nil), &state{epoch: 5}
	l, _ := reopen(t, d)
	for range 4 {
		s.grow(t, l)
	}
	must(t, l.Snapshot(s.epoch, s.snapshot(2)))
	l.Compact(s.epoch, 2)
	s.grow(t, l)
	d.put(snapshotID{s.epoch, 2}.name(), nil)
	if _, mem := reopen(t, d); mem.Health != replica.Damaged || !stateOf(mem).equal(s) {
		t.Errorf("got %v, want %v", stateOf(mem), s)
	}
}

// TestTailAfterStop: the note of an orderly stop proves that a torn record was never reported.
func TestTailAfterStop(t *testing.T) {
	d, s := history(t, false)
	l, _ := reopen(t, d)
	s.grow(t, l)
	name := l.segments[len(l.segments)-1].name()
	d.put(name, append(d.now[name].now, "torn"...))
	killed := d.clone(nil)
	must(t, l.Stop())
	for d, want := range map[*disk]replica.Health{d: replica.Sound, killed: replica.Doubtful} {
		if _, mem := reopen(t, d); mem.Health != want || !stateOf(mem).equal(s) {
			t.Errorf("got %v with %v, want %v", mem.Health, stateOf(mem), want)
		}
	}
}

// denied is a directory with a file that the daemon may not read.
type denied struct {
	*disk
	name string
}

func (d denied) Read(name string) ([]byte, error) {
	if name == d.name {
		return nil, fs.ErrPermission
	}
	return d.disk.Read(name)
}

// TestNotDamaged: files that are unreadable or newer are errors, and stay.
func TestNotDamaged(t *testing.T) {
	good, _ := history(t, true)
	for _, name := range good.sorted() {
		d := good.clone(nil)
		if _, _, err := Open(denied{d, name}, 7); !errors.Is(err, fs.ErrPermission) || errors.Is(err, ErrDamaged) {
			t.Errorf("%s is unreadable: %v", name, err)
		}
		line, _, _ := bytes.Cut(d.now[name].now, []byte("1\n"))
		d.put(name, fmt.Appendf(nil, "%s2\n%s", line, strings.Repeat("another form ", 10)))
		if _, _, err := Open(d, 7); !errors.Is(err, ErrNewer) || errors.Is(err, ErrDamaged) {
			t.Errorf("%s is newer: %v", name, err)
		}
		if !slices.Equal(d.sorted(), good.sorted()) {
			t.Errorf("%s: the files are %v", name, d.sorted())
		}
	}
}

func TestLineage(t *testing.T) {
	d, s := history(t, true)
	lineage := func() replica.Lineage {
		_, mem := reopen(t, d)
		return replica.New(replica.Config{}, mem).Snapshot().Lineage
	}
	if got := lineage(); !reflect.DeepEqual(got, someLineage) || reflect.DeepEqual(got, replica.Lineage{}) {
		t.Errorf("got %v, want %v", got, someLineage)
	}
	name, orphan := snapshotID{s.epoch, historyBase}.lineageName(), snapshotID{s.epoch, 1}.lineageName()
	d.put(orphan, d.now[name].now)
	d.put(name, seal(lineageLine, someLineage.Append(binary.BigEndian.AppendUint32(nil, 1))))
	if got := lineage(); !reflect.DeepEqual(got, replica.Lineage{}) {
		t.Errorf("the lineage of another snapshot counts: %v", got)
	}
	l, _ := reopen(t, d)
	s.grow(t, l)
	if d.now[orphan] != nil {
		t.Error("the orphan stays")
	}
}

func TestOwner(t *testing.T) {
	d, _ := history(t, true)
	for _, name := range slices.Backward(d.sorted()) {
		if id, err := Owner(d); id != 7 || err != nil {
			t.Errorf("with %v: got %d, %v", d.sorted(), id, err)
		}
		d.put(name, nil)
	}
	if id, err := Owner(d); id != 0 || err != nil {
		t.Errorf("without files: got %d, %v", id, err)
	}
}

// TestDiscard cuts the power at each step of Discard and the write after it.
func TestDiscard(t *testing.T) {
	good, old := history(t, false)
	r := rand.New(rand.NewPCG(1, 2))
	for steps := range 50 {
		for range 20 {
			d, s := good.clone(r), &state{epoch: old.epoch, log: slices.Clone(old.log)}
			l, _ := reopen(t, d)
			s.grow(t, l)
			d.left = steps
			if l.Discard() == nil && d.left >= 0 && !slices.Equal(d.sorted(), []string{boundsFile, segmentsFile}) {
				t.Fatalf("the files are %v", d.sorted())
			}
			err := l.Write(s.whole(historyBase))
			d.restart(true)
			if _, mem := reopen(t, d); (err == nil || healthOf(mem) != replica.Damaged) && !stateOf(mem).equal(s) {
				t.Fatalf("UNNOTICED: %d steps: health %v with %v", steps, healthOf(mem), stateOf(mem))
			}
		}
	}
}
