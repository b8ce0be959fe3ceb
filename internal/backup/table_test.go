// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testlong"
)

// FuzzTable compares a table with a stable sort in memory. Each word is a key, and its index the value.
func FuzzTable(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 2))
	var words []byte
	for range 2000 {
		words = append(words, "ab\x00  "[random.IntN(5)])
	}
	for _, limit := range []uint16{1, 100, 3000, 60000} {
		f.Add(words, limit)
	}
	f.Fuzz(func(t *testing.T, words []byte, limit uint16) {
		sorted := &table{spool: &spool{limit: int(limit)}}
		defer sorted.spool.close()
		var want, got [][2]string
		for i, key := range strings.Split(string(words), " ") {
			want = append(want, [2]string{key, fmt.Sprint(i)})
			must(0, sorted.add([]byte(key), []byte(want[i][1])))(t)
		}
		must(0, sorted.finish())(t)
		slices.SortStableFunc(want, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
		for c := sorted.cursor(); c.next(); {
			got = append(got, [2]string{string(c.key), string(c.value)})
			if c.isRepeated() != (len(got) < len(want) && want[len(got)][0] == string(c.key)) {
				t.Errorf("record %d: repeated is %t", len(got), c.isRepeated())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A file in any order has the same effect, also when it passes through many runs on disk.
func TestImportOfShuffledFile(t *testing.T) {
	from := filled(t)
	lines := slices.Collect(strings.Lines(from.export("main")))
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
	file := `{"format":"evensong data 1","space":"main"}` + "\n" + strings.Join(lines, "")
	for _, o := range []ImportOptions{{Replace: true}, {Exact: true}} {
		to := newStoreCluster(t)
		to.put("large/50", "other")
		to.put("visits", "3")
		o.spoolBytes = 50_000
		must(to.importFile(file, o))(t)
		if to.export("main") != from.export("main") {
			t.Errorf("%+v: the space differs from the file", o)
		}
		_, err := to.importFile(file+lines[0], o)
		if !strings.Contains(fmt.Sprint(err), "line 109: duplicate entry") {
			t.Errorf("%+v: a duplicate in another run: %v", o, err)
		}
	}
}

func TestImportWithoutTemporaryFile(t *testing.T) {
	file := filled(t).file("main")
	for _, variable := range []string{"TMPDIR", "TMP"} {
		t.Setenv(variable, filepath.Join(t.TempDir(), "missing"))
	}
	c := newCluster(t)
	_, err := c.importFile(file, ImportOptions{spoolBytes: 50_000})
	if !strings.Contains(fmt.Sprint(err), "set TMPDIR") || c.changes > 0 {
		t.Errorf("%v, after %d changes", err, c.changes)
	}
	must(c.importFile(file, ImportOptions{}))(t) // a small file needs none
}

// An exact import must not commit the entries before a read error.
func TestTemporaryFileFails(t *testing.T) {
	c, file, _ := changedSince(t)
	before := c.export("main")
	o := ImportOptions{Exact: true, spoolBytes: 50_000}
	b := newBackup(&o)
	must(0, b.read(t.Context(), strings.NewReader(file), false))(t)
	c.before = func(n int) error {
		if n == 3 { // the first batch
			b.spool.close()
		}
		return nil
	}
	err := b.restore(t.Context(), c, o, io.Discard)
	if !strings.Contains(fmt.Sprint(err), "read a temporary file") || c.export("main") != before || c.s.Staged() > 0 {
		t.Error(err)
	}
}

func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// At its first write, an import holds only a small part of its data in memory.
func TestImportMemory(t *testing.T) {
	testlong.Test(t, "large data")
	const keys, valueBytes = 20_000, 200
	history := func(visit func(*store.KeyValue, bool) error) (err error) {
		value := bytes.Repeat([]byte("x"), valueBytes)
		for i := int64(1); i <= keys && err == nil; i++ {
			key := fmt.Append(nil, i*7919%keys)
			err = visit(&store.KeyValue{Key: key, Value: value, Create: i, Mod: i, Version: 1}, false)
		}
		return err
	}
	file := []byte(storeHeader + revisionLine(keys))
	_ = history(func(key *store.KeyValue, _ bool) error {
		file = new(datajson.KeyLine(&store.StoredKey{KeyValue: *key})).Append(file)
		return nil
	})
	file = append(file, `{"entries":0}`...)
	for _, isSnapshot := range []bool{false, true} {
		for _, o := range []ImportOptions{{}, {Exact: true, Revisions: RenumberKeys}} {
			o.Edited = true
			o.spoolBytes = 256 << 10
			c := newClusterOf(t, testClock)
			before := liveBytes()
			held := int64(0)
			c.before = func(n int) error {
				isFirstBatch := n == 3 || (n == 1 && !o.Exact)
				if !isFirstBatch {
					return nil
				}
				held = liveBytes() - before
				return errors.New("measured")
			}
			if isSnapshot {
				from := &EtcdSnapshot{Revision: keys, Auth: &store.Auth{}, History: history}
				_ = ImportSnapshot(t.Context(), c, from, o, io.Discard)
			} else {
				_ = Import(t.Context(), c, bytes.NewReader(file), o, io.Discard)
			}
			if held == 0 || held > keys*valueBytes/2 {
				t.Errorf("snapshot %t, %+v: the import holds %d bytes", isSnapshot, o, held)
			}
		}
	}
	runtime.KeepAlive(file)
}
