// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/replica"
	"evensong/internal/testing/testtext"
)

// written is a folder with a log of eleven entries, one for each record, in segments of three records.
func written(t testing.TB) (Folder, *state) {
	dir := Folder(t.TempDir())
	l, mem, err := Open(dir, 7)
	if mem != nil || err != nil {
		t.Fatalf("an empty folder has %v, %v", mem, err)
	}
	defer l.Close()
	l.limit = 250
	s := &state{epoch: 5}
	for range 11 {
		s.grow(t, l)
	}
	return dir, s
}

// names lists segments and snapshots.
func names(t testing.TB, dir Folder) []string {
	t.Helper()
	names, err := dir.Names()
	must(t, err)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(s string) bool {
		return s == boundsFile || s == bootFile || s == segmentsFile || strings.HasPrefix(s, "lineage-")
	})
}

func TestDamage(t *testing.T) {
	for _, c := range []struct {
		name string
		harm func(t *testing.T, dir Folder)
		want string // of the reason; empty: only the last entry is missing
	}{
		{"torn end", func(t *testing.T, dir Folder) { cut(t, dir, 3, 20) }, ""},
		{"last record", func(t *testing.T, dir Folder) { flip(t, dir, 3, -1) }, ""},
		{"record before others", func(t *testing.T, dir Folder) { flip(t, dir, 1, headerBytes+recordHeaderBytes+6) }, "log-0000000000000004, byte 44: a record is damaged"},
		{"head before others", func(t *testing.T, dir Folder) { flip(t, dir, 1, headerBytes+1) }, "log-0000000000000004, byte 44: a record is damaged"},
		{"first record of the last file", func(t *testing.T, dir Folder) { cut(t, dir, 3, 200) }, "log-000000000000000a, byte 44: a record is damaged"},
		{"end of a file before others", func(t *testing.T, dir Folder) { cut(t, dir, 1, 20) }, "log-0000000000000007, byte 0: records before this file are missing"},
		{"header", func(t *testing.T, dir Folder) { flip(t, dir, 3, 20) }, "log-000000000000000a, byte 0: the header is damaged"},
		{"missing file", func(t *testing.T, dir Folder) { _ = dir.Remove(names(t, dir)[1]) },
			"log-0000000000000004 is missing"},
		{"missing file without a list", func(t *testing.T, dir Folder) {
			must(t, errors.Join(dir.Remove(segmentsFile), dir.Remove(names(t, dir)[1])))
		}, "log-0000000000000007, byte 0: records before this file are missing"},
		{"missing beginning", func(t *testing.T, dir Folder) { dir.Remove(names(t, dir)[0]) }, "log-0000000000000004, byte 44: entries before this record are missing"},
		{"other daemon", func(t *testing.T, dir Folder) {
			edit(t, dir, 3, func(b []byte) []byte { return append(appendHeader(nil, 8, 1, 10), b[headerBytes:]...) })
		}, "log-000000000000000a, byte 0: the file belongs to another daemon"},
		{"digit of the version", func(t *testing.T, dir Folder) { flip(t, dir, 3, 14) }, "log-000000000000000a, byte 0: the header is damaged"},
		{"missing end", func(t *testing.T, dir Folder) { dir.Remove(names(t, dir)[3]) }, "log-000000000000000a is missing"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, s := written(t)
			c.harm(t, dir)
			l, mem := reopen(t, dir)
			err := l.Damage()
			if c.want != "" {
				if mem.Health != replica.Damaged || !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), c.want) {
					t.Fatalf("got %v, want %s", err, c.want)
				}
				return
			}
			if mem.Health != replica.Doubtful || err == nil || errors.Is(err, ErrDamaged) {
				t.Fatalf("got %v, %v", mem.Health, err)
			}
			s.log, s.committed = s.log[:10], 9
			if got := stateOf(mem); !got.equal(s) {
				t.Fatalf("got %v, want %v", got, s)
			}
			s.log = append(s.log, "\x00another")
			must(t, l.Write(s.since(10)))
			l.Close()
			if _, mem, err := Open(dir, 7); err != nil || !stateOf(mem).equal(s) {
				t.Fatalf("got %v, %v; want %v", stateOf(mem), err, s)
			}
		})
	}
}

// TestRepeated: damage in a record does not matter if a later one has the same entries. A log begins with such records.
func TestRepeated(t *testing.T) {
	dir := Folder(t.TempDir())
	l, _ := reopen(t, dir)
	s := &state{epoch: 5, committed: 2, log: []string{"a", "b", "c"}}
	for range 2 {
		must(t, l.Write(s.since(0)))
	}
	l.Close()
	for _, at := range []int{60, 100, headerBytes + recordHeaderBytes + 2} {
		flip(t, dir, 0, at)
		if _, mem, err := Open(dir, 7); err != nil || !stateOf(mem).equal(s) {
			t.Errorf("byte %d: got %v, %v; want %v", at, stateOf(mem), err, s)
		}
		flip(t, dir, 0, at)
	}
}

// TestSnapshot: the log begins with a snapshot, and older files are removed. A damaged one is noticed.
func TestSnapshot(t *testing.T) {
	dir, s := written(t)
	l, _ := reopen(t, dir)
	must(t, l.Snapshot(s.epoch, s.snapshot(9)))
	l.Compact(s.epoch, 9)
	must(t, l.Write(s.since(11)))
	l.Close()
	want := []string{"log-000000000000000a", "log-000000000000000b", "snapshot-0000000000000005-0000000000000009"}
	if got := names(t, dir); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if _, mem, err := Open(dir, 7); err != nil || !stateOf(mem).equal(s) {
		t.Errorf("got %v, %v; want %v", stateOf(mem), err, s)
	}
	for _, at := range []int{3, 30, 62, 70, -1} {
		flip(t, dir, 2, at)
		if _, err := Read(dir); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), want[2]) {
			t.Errorf("byte %d: %v", at, err)
		}
		flip(t, dir, 2, at)
	}
	dir.Remove(want[2])
	if _, err := Read(dir); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

// A start reads a large snapshot in pieces, so that each can be freed. Damage in a later piece is noticed.
func TestSnapshotInPieces(t *testing.T) {
	dir, s := written(t)
	l, _ := reopen(t, dir)
	large := s.snapshot(9)
	large.State = append(large.State, bytes.Repeat([]byte("state"), partBytes/2))
	large.Length += len(large.State[len(large.State)-1])
	must(t, l.Snapshot(s.epoch, large))
	l.Compact(s.epoch, 9)
	must(t, l.Write(s.since(11)))
	l.Close()
	l, durable, err := Open(dir, 7)
	if err != nil || l.Damage() != nil {
		t.Fatal(err, l.Damage())
	}
	got := replica.New(replica.Config{}, durable).Snapshot()
	isEqual := bytes.Equal(slices.Concat(got.State...), slices.Concat(large.State...))
	if len(got.State) != 3 || got.Length != large.Length || !isEqual {
		t.Errorf("got %d bytes in %d pieces, want the %d that were written, in 3", got.Length, len(got.State), large.Length)
	}
	flip(t, dir, 2, -1)
	l, _, err = Open(dir, 7)
	if err != nil || !errors.Is(l.Damage(), ErrDamaged) {
		t.Errorf("with a damaged last byte: %v, %v", err, l.Damage())
	}
}

// TestLateSnapshot: a snapshot can be complete after the replica has taken other data. Then it is removed, and the data
// stay.
func TestLateSnapshot(t *testing.T) {
	dir, old := written(t)
	l, _ := reopen(t, dir)
	defer l.Close()
	must(t, l.Snapshot(old.epoch, old.snapshot(9)))
	s := &state{epoch: 6, committed: 5, log: old.log[:6]}
	c := s.since(4)
	c.Snapshot = s.snapshot(4)
	must(t, l.Write(c))
	l.Compact(old.epoch, 9)
	s.log = old.log[:7]
	must(t, l.Write(s.since(6)))
	if _, mem, err := Open(dir, 7); err != nil || !stateOf(mem).equal(s) {
		t.Errorf("got %v, %v; want %v", stateOf(mem), err, s)
	}
	if got := names(t, dir); len(got) != 2 {
		t.Errorf("the files are %v", got)
	}
}

// full is a folder on a full disk.
type full struct{ Folder }

type fullFile struct{ File }

func (f full) Create(name string) (File, error) {
	file, err := f.Folder.Create(name)
	return fullFile{file}, err
}

func (fullFile) Write([]byte) (int, error) { return 0, errFull }

// TestSnapshotOnFullDisk: failed attempts leave no files.
func TestSnapshotOnFullDisk(t *testing.T) {
	dir, s := written(t)
	before := names(t, dir)
	l, _ := reopen(t, full{dir})
	if err := l.Snapshot(s.epoch, s.snapshot(9)); !errors.Is(err, errFull) {
		t.Fatal(err)
	}
	if got := names(t, dir); !slices.Equal(got, before) {
		t.Errorf("got %v, want %v", got, before)
	}
}

// flip changes a bit of a file; a negative position counts from its end.
func flip(t *testing.T, dir Folder, file, at int) {
	t.Helper()
	edit(t, dir, file, func(b []byte) []byte {
		if at < 0 {
			at += len(b)
		}
		b[at] ^= 2
		return b
	})
}

func cut(t *testing.T, dir Folder, file, n int) {
	t.Helper()
	edit(t, dir, file, func(b []byte) []byte { return b[:max(headerBytes, len(b)-n)] })
}

func edit(t *testing.T, dir Folder, file int, f func([]byte) []byte) {
	t.Helper()
	path := dir.path(names(t, dir)[file])
	must(t, os.WriteFile(path, f(testtext.ReadFile(t, path)), 0o600))
}
