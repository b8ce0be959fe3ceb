// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
)

var firstSegment = segment{first: 1}.name()

// filledLog returns a running log whose only segment ends with more than a kilobyte of filler.
func filledLog(t *testing.T, d Dir) (*Log, *state) {
	l, _ := reopen(t, d)
	l.SetFilling(true)
	s := &state{epoch: 5}
	for range 25 {
		s.grow(t, l)
	}
	if l.filled < l.file.size+1500 {
		t.Fatalf("the records end at %d, the filler at %d", l.file.size, l.filled)
	}
	return l, s
}

// readAs returns what a start finds if the segment has this content.
func readAs(t *testing.T, d *disk, b []byte) (replica.Health, *state) {
	d = d.clone(nil)
	d.put(firstSegment, b)
	_, mem := reopen(t, d)
	return healthOf(mem), stateOf(mem)
}

// TestSectorsOverFiller writes each subset of the sectors of a record. The others are as before, or zeroed. The log is
// Sound only with all of the record, or with no trace of it.
func TestSectorsOverFiller(t *testing.T) {
	d := newDisk(nil)
	l, s := filledLog(t, d)
	old, start := *s, int(l.file.size)
	before, _ := d.Read(firstSegment)
	s.log = append(s.log, "\x00"+strings.Repeat("x", 1300))
	must(t, l.Write(s.since(len(old.log))))
	after, _ := d.Read(firstSegment)
	if len(after) != len(before) {
		t.Fatalf("the file has grown from %d to %d bytes", len(before), len(after))
	}
	first, end := start/sector, int(l.file.size)
	sectors := (end-1)/sector + 1 - first
	for _, other := range [][]byte{before, make([]byte, len(before))} {
		for written := range 1 << sectors {
			b := slices.Clone(after)
			for i := range sectors {
				if from := max((first+i)*sector, start); written&(1<<i) == 0 {
					copy(b[from:min((first+i+1)*sector, end)], other[from:])
				}
			}
			want, wantHealth := &old, replica.Doubtful
			if bytes.Equal(b, after) {
				want, wantHealth = s, replica.Sound
			} else if bytes.Equal(b, before) {
				wantHealth = replica.Sound
			}
			if health, got := readAs(t, d, b); health != wantHealth || !got.equal(want) {
				t.Fatalf("UNNOTICED: sectors %b: %v with %d entries", written, health, len(got.log))
			}
		}
	}
}

// TestDamageBeforeFiller: filler hides no damage of the last record, and a check finds each damage of the filler.
func TestDamageBeforeFiller(t *testing.T) {
	d := newDisk(nil)
	l, s := filledLog(t, d)
	start := int(l.file.size)
	s.grow(t, l)
	good, _ := d.Read(firstSegment)
	end := int(l.file.size)
	misplaced := slices.Clone(good)
	copy(misplaced[start:end], good[start+sector:])
	if health, _ := readAs(t, d, misplaced); health != replica.Doubtful {
		t.Errorf("UNNOTICED: filler of another place: %v", health)
	}
	for i, b := range harms(good)[2*start+1 : 2*end+40] {
		want := replica.Doubtful
		if end <= len(b) && len(b) < len(good) { // only filler is cut off
			want = replica.Sound
		}
		health, got := readAs(t, d, b)
		if health != want || got.equal(s) != bytes.HasPrefix(b, good[:end]) {
			t.Fatalf("UNNOTICED: harm %d: %v with %d entries", i, health, len(got.log))
		}
		d.put(firstSegment, b)
		if err := l.Check(d.open); !errors.Is(err, ErrDamaged) {
			t.Fatalf("CHECK: harm %d: %v", i, err)
		}
	}
}

// TestFillerBytes: with any marker, no byte of filler is zero or looks like the beginning of a record.
func TestFillerBytes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		marker, at := r.Uint64(), r.Uint64N(segmentBytes)
		for _, b := range []byte{0, byte(marker >> 56)} {
			if beforeFiller([]byte{b}, marker, at) == 0 {
				t.Fatalf("%#x is filler at %d with the marker %#x", b, at, marker)
			}
		}
	}
}

// TestTailBeforeFiller: the trace of a tail has its update, and hardly any filler.
func TestTailBeforeFiller(t *testing.T) {
	d := newDisk(nil)
	l, _ := filledLog(t, d)
	d.now[firstSegment].now[l.file.size-1] = 'X'
	list, err := ReadDropped(d)
	got := droppedUpdates(t, d)
	if err != nil || !slices.Equal(got, []string{"5/24 entry 2X"}) || len(list[0].Bytes) > 2*recordHeaderBytes {
		t.Errorf("got %q in %v, %v", got, list, err)
	}
}

// TestFillerGoes: in real files, only the open segment has filler, and Bytes counts it. Large records get none.
func TestFillerGoes(t *testing.T) {
	dir := Folder(t.TempDir())
	l, s := filledLog(t, dir)
	defer l.Close()
	wantFiller := func(when string, want int) {
		t.Helper()
		all, _ := dir.Names()
		filled, size := 0, 0
		for _, name := range slices.DeleteFunc(all, func(name string) bool { return name == bootFile }) {
			b, err := dir.Read(name)
			must(t, err)
			size += len(b)
			if name != boundsFile && name != segmentsFile && !bytes.Contains(b[len(b)-10:], []byte("entry")) {
				filled++
			}
		}
		mem, err := Read(dir)
		must(t, err)
		if filled != want || l.Bytes() != uint64(size) || mem.Health != replica.Sound || !stateOf(mem).equal(s) {
			t.Fatalf("%s: %v, %d segments with filler, %d of %d bytes", when, mem.Health, filled, l.Bytes(), size)
		}
	}
	wantFiller("at first", 1)
	s.log = append(s.log, "\x00"+strings.Repeat("entry", largeRecord/4))
	must(t, l.Write(s.since(len(s.log)-1)))
	wantFiller("after a large record", 0)
	l.limit = l.file.size + 300
	for range 6 {
		s.grow(t, l)
	}
	wantFiller("in the second segment", 1)
	must(t, l.Stop())
	wantFiller("after the stop", 0)
}

// TestCheckBesideFiller: the log overwrites or removes filler that a check is about to read.
func TestCheckBesideFiller(t *testing.T) {
	d := newDisk(nil)
	l, s := filledLog(t, d)
	check := func(meanwhile func()) {
		err := l.Check(func(name string) (io.ReadCloser, error) {
			if name == boundsFile { // the first file
				meanwhile()
			}
			return d.open(name)
		})
		if err != nil {
			t.Errorf("CHECK: %v", err)
		}
	}
	check(func() { s.grow(t, l) })
	l.file.File = slowSync{l.file.File, func() { check(func() {}) }}
	s.grow(t, l)
	check(l.Close)
}

// slowSync is a file that calls a function before each sync.
type slowSync struct {
	File
	before func()
}

func (f slowSync) Sync() error {
	f.before()
	return f.File.Sync()
}

// overtaken is a directory in which the writer overtakes each second read of a segment.
type overtaken struct {
	*disk
	mixed []byte
	reads int
}

func (d *overtaken) Read(name string) ([]byte, error) {
	if name == firstSegment {
		if d.reads++; d.reads%2 == 1 {
			return d.mixed, nil
		}
	}
	return d.disk.Read(name)
}

// TestReadBesideWriter: a tool that reads the files of a running daemon does not take its writes for damage.
func TestReadBesideWriter(t *testing.T) {
	d := newDisk(nil)
	l, s := filledLog(t, d)
	old := *s
	b, _ := d.Read(firstSegment)
	s.grow(t, l)
	overtakenAt := l.file.size
	s.grow(t, l)
	copy(b[overtakenAt:], d.now[firstSegment].now[overtakenAt:])
	_, mem := reopen(t, readOnly{&overtaken{disk: d, mixed: b}})
	if mem.Health != replica.Sound || !stateOf(mem).equal(&old) {
		t.Errorf("got %v with %v", mem.Health, stateOf(mem))
	}
}
