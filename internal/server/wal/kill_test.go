// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
)

// booted is a disk of a system that identifies its boots. It records where each write to a segment ends.
type booted struct {
	*disk
	boot     string
	ends     []int
	failSync bool // the next sync of a file fails
	readOnly bool // no file can be removed
}

func (b *booted) Identity(string, string) string { return b.boot }

func (b *booted) Remove(name string) error {
	if b.readOnly {
		return errIO
	}
	return b.disk.Remove(name)
}

func (b *booted) Append(name string) (File, error) {
	f, err := b.disk.Append(name)
	return bootedFile{f.(*handle), b}, err
}

type bootedFile struct {
	*handle
	b *booted
}

func (f bootedFile) Write(b []byte) (int, error) {
	n, err := f.handle.Write(b)
	f.b.ends = append(f.b.ends, f.at)
	return n, err
}

func (f bootedFile) Sync() error {
	if f.b.failSync {
		f.b.failSync = false
		return errIO
	}
	return f.handle.Sync()
}

// victim is a process that has written a log, and is about to write one more record.
type victim struct {
	t       *testing.T
	dir     *booted
	log     *Log
	state   state  // on disk
	segment string // the last one
	before  []byte // its content
}

func newVictim(t *testing.T, filler bool, first int) *victim {
	v := &victim{t: t, dir: &booted{disk: newDisk(rand.New(rand.NewPCG(1, 1))), boot: "first"}, state: state{epoch: 1}}
	v.start(v.dir, first)
	v.log.SetFilling(filler)
	v.write(10)
	return v
}

// start opens the log in another process, which writes an entry.
func (v *victim) start(dir Dir, entryBytes int) {
	v.dir.restart(false)
	v.log, _ = reopen(v.t, dir)
	v.write(entryBytes)
}

// with returns the state with further entries.
func (v *victim) with(entryBytes ...int) *state {
	next := v.state
	next.log = slices.Clone(next.log)
	for _, n := range entryBytes {
		next.log = append(next.log, "\x00"+strings.Repeat("x", n-1))
	}
	return &next
}

func (v *victim) write(entryBytes int) {
	next := v.with(entryBytes)
	must(v.t, v.log.Write(next.since(len(v.state.log))))
	v.state = *next
	v.segment = v.log.segments[len(v.log.segments)-1].name()
	v.before, _ = v.dir.Read(v.segment)
}

// last writes the last record, and returns the segment with it, and the place of the record.
func (v *victim) last(entryBytes ...int) (segment []byte, from, to int) {
	from = int(v.log.file.size)
	v.dir.ends = nil
	_ = v.log.Write(v.with(entryBytes...).since(len(v.state.log))) // some tests let it fail
	segment, _ = v.dir.Read(v.segment)
	return segment, from, v.dir.ends[len(v.dir.ends)-1]
}

// tear leaves the segment as if the write of the last record had stopped at an offset.
func (v *victim) tear(segment []byte, at int) {
	v.dir.put(v.segment, append(slices.Clone(segment[:at]), v.before[min(at, len(v.before)):]...))
}

// want opens the log, which must lack only the last record.
func (v *victim) want(health replica.Health, when ...any) {
	v.t.Helper()
	l, mem, err := Open(v.dir, 7)
	if err != nil || healthOf(mem) != health || !stateOf(mem).equal(&v.state) {
		v.t.Fatalf("KILL: %v: the log is %v with %d entries, want %v with %d: %v",
			when, healthOf(mem), len(stateOf(mem).log), health, len(v.state.log), err)
	}
	if l.Killed() != (health == replica.Sound) || (l.Damage() == nil) != l.Killed() {
		v.t.Fatalf("%v: killed is %v, and the damage %v", when, l.Killed(), l.Damage())
	}
}

// A kill can stop a write at each page, also within the head of the record, and between two writes of a long record.
func TestKilledInWrite(t *testing.T) {
	const beforeSecond = headerBytes + 2*(recordHeaderBytes+4) + 10
	for _, filler := range []bool{false, true} {
		for _, inFirstPage := range []int{1, 9, 16, 17, recordHeaderBytes - 1, recordHeaderBytes, 500} {
			v := newVictim(t, filler, 4*pageBytes-beforeSecond-inFirstPage)
			segment, from, to := v.last(3 * pageBytes)
			for at := from + inFirstPage; at < to; at += pageBytes {
				v.tear(segment, at)
				v.want(replica.Sound, filler, inFirstPage, at)
			}
		}
		v := newVictim(t, filler, 100)
		sizes := slices.Repeat([]int{777}, 2*bufferBytes/777)
		segment, _, _ := v.last(append(sizes, 3*bufferBytes+5, bufferBytes-100, 1, 9000)...)
		ends := v.dir.ends[:len(v.dir.ends)-1]
		for _, at := range ends {
			v.tear(segment, at)
			v.want(replica.Sound, filler, "between writes", at)
		}
		if len(ends) < 4 {
			t.Fatalf("a long record has only the writes %v", v.dir.ends)
		}
		v.start(v.dir, 1)
		list, err := ReadDropped(v.dir)
		if err != nil || len(list) != 1 || !list[0].Tail {
			t.Errorf("%d items are dropped: %v", len(list), err)
		}
	}
}

// Each of these leaves the doubt about a tail.
func TestMoreThanKill(t *testing.T) {
	tearLast := func(v *victim) {
		segment, _, _ := v.last(3 * pageBytes)
		v.tear(segment, 2*pageBytes)
	}
	for name, happen := range map[string]func(v *victim){
		"another boot": func(v *victim) {
			tearLast(v)
			v.dir.boot = "second"
		},
		"a system without identity": func(v *victim) {
			v.dir.boot = ""
			v.start(v.dir, 1)
			tearLast(v)
		},
		"a release has written": func(v *victim) {
			v.start(struct{ Dir }{v.dir}, 1)
			tearLast(v)
		},
		"a lost mark": func(v *victim) {
			tearLast(v)
			v.dir.put(bootFile, nil)
		},
		"a failed sync": func(v *victim) {
			v.dir.failSync = true
			tearLast(v)
		},
		"a failed sync of an earlier segment": func(v *victim) {
			v.dir.failSync = true
			v.last(1)
			v.write(1)
			tearLast(v)
		},
		"a failed sync that loses a page, on a disk that keeps the mark": func(v *victim) {
			v.dir.failSync = true
			v.dir.readOnly = true
			segment, _, to := v.last(3 * pageBytes)
			clear(segment[2*pageBytes : to])
			v.dir.put(v.segment, segment)
		},
		"a record that is cut at a page, which a check has found": func(v *victim) {
			tearLast(v)
			err := v.log.Check(v.dir.open)
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("the check returns %v", err)
			}
		},
		"a shortened record": func(v *victim) {
			segment, _, to := v.last(3 * pageBytes)
			v.tear(segment, to-3)
		},
		"a flipped bit in a record that ends with a page": func(v *victim) {
			segment, _, to := v.last(2*pageBytes - int(v.log.file.size) - recordHeaderBytes - 4)
			segment[to-100] ^= 1
			v.dir.put(v.segment, segment)
		},
		"a lost page within a record": func(v *victim) {
			segment, _, _ := v.last(3 * pageBytes)
			clear(segment[pageBytes : 2*pageBytes])
			v.dir.put(v.segment, segment)
		},
		"foreign bytes up to the end of a page": func(v *victim) {
			from := int(v.log.file.size)
			v.dir.put(v.segment, append(v.before[:from], bytes.Repeat([]byte{2}, pageBytes-from)...))
		},
	} {
		for _, filler := range []bool{false, true} {
			v := newVictim(t, filler, 100)
			happen(v)
			v.want(replica.Doubtful, name, filler)
		}
	}
}

// Records around the size of the writer's buffer for a body come back whole.
func TestLongRecords(t *testing.T) {
	for _, sizes := range [][]int{{bodyBytes - 4}, {bodyBytes - 3}, {bodyBytes - 4, 1, 1}, {1, 2 * bodyBytes, 1}} {
		v := newVictim(t, true, 1)
		v.last(sizes...)
		_, mem, err := Open(v.dir, 7)
		if err != nil || !stateOf(mem).equal(v.with(sizes...)) || cap(v.log.body) > 2*bodyBytes {
			t.Errorf("entries of %v bytes: a buffer of %d bytes; %v", sizes, cap(v.log.body), err)
		}
	}
}
