// SPDX-License-Identifier: Apache-2.0

package btree_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/testing/testseed"
)

// An oracle is a sorted slice. The bytes of its entries never change.
type oracle []btree.Entry

func (o oracle) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(o, key, func(e btree.Entry, key []byte) int { return bytes.Compare(e.Key, key) })
}

// span returns the indexes of a range of keys. An empty end is no end.
func (o oracle) span(from, end []byte) (i, j int) {
	i, _ = o.find(from)
	j = len(o)
	if len(end) > 0 {
		j, _ = o.find(end)
	}
	return i, max(i, j)
}

func (o *oracle) put(e btree.Entry) {
	if i, found := o.find(e.Key); found {
		(*o)[i] = e
	} else {
		*o = slices.Insert(*o, i, e)
	}
}

func encode(e btree.Entry) []byte { return btree.AppendEntry(nil, &e) }

func isSame(a, b btree.Entry) bool {
	hasSameNumbers := a.Version == b.Version && a.Client == b.Client && a.Lease == b.Lease && a.Revisions == b.Revisions
	return hasSameNumbers && bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
}

// A world makes the same random changes in a table and in an oracle.
type world struct {
	*rand.Rand
	t            *testing.T
	seed         uint64
	step         uint64 // also the version of new entries
	keys         int    // possible ones
	size         int    // of most values
	snapshots    uint64
	table, view  btree.Table
	want, viewed oracle
	pinned       []struct{ got, want []byte } // results of Keep and Pin
}

// TestOracle uses only the exported names. The seed chooses the numbers of keys and bytes.
func TestOracle(t *testing.T) {
	for seed := range testseed.Of(t, 6, 30) {
		w := world{Rand: rand.New(rand.NewPCG(seed, 3)), t: t, seed: seed}
		w.keys = []int{2000, 40, 400}[seed%3]
		w.size = []int{600, 8}[seed%2]
		for w.step = 1; w.step <= 3000; w.step++ {
			w.changeOne()
			w.readRange()
			if w.step%150 == 0 {
				w.changeMany()
				w.checkAll()
			}
		}
	}
}

func (w *world) demand(holds bool, rule string) {
	if !holds {
		w.t.Fatalf("seed %d, step %d: %s", w.seed, w.step, rule)
	}
}

// key returns a random key. The length of some needs two bytes.
func (w *world) key() []byte {
	n := w.IntN(w.keys)
	if n%50 == 0 {
		return fmt.Appendf(nil, "%-200d", n)
	}
	return fmt.Append(nil, n)
}

func (w *world) entry(key []byte) btree.Entry {
	e := btree.Entry{Key: key, Version: w.step}
	size := w.size
	switch w.IntN(16) {
	case 0:
		size = w.IntN(1 << w.IntN(15))
	case 1:
		size = btree.CopiedBytes + 1
	case 2:
		e.Client = 7
		size -= 8 // so the entry has the usual size
	case 3:
		e.Lease = btree.LeaseID(w.Uint64())
	case 4:
		e.Revisions = btree.Revisions{Create: w.Int64(), Mod: 1 + w.Int64N(300), Puts: 2}
	}
	e.Value = bytes.Repeat([]byte{byte(w.step)}, size)
	return e
}

func (w *world) changeOne() {
	t := &w.table
	e := w.entry(w.key())
	p := []func([]byte) btree.Place{t.Find, t.FindLast, t.Locate}[w.IntN(3)](e.Key)
	i, found := w.want.find(e.Key)
	w.demand(p.Found() == found && p == t.Find(e.Key), "ORACLE: a lookup finds a wrong place")
	if found {
		w.demand(isSame(t.Get(p), w.want[i]), "ORACLE: Get returns a wrong entry")
		w.maybePin(p, w.want[i])
	}
	isPlain := e.IsPermanent() && e.Mod == 0
	switch {
	case found && w.IntN(4) == 0:
		t.Remove(p, w.snapshots)
		w.want = slices.Delete(w.want, i, i+1)
	case isPlain && p.CanOverwrite(e.Key, e.Value, e.Version, w.snapshots):
		p.Overwrite(e.Key, e.Value, e.Version)
		w.want.put(e)
	default:
		t.Put(p, encode(e), w.snapshots)
		w.want.put(e)
	}
}

func (w *world) maybePin(p btree.Place, e btree.Entry) {
	switch w.IntN(8) {
	case 0:
		got, _ := w.table.Keep(p, nil)
		w.pinned = append(w.pinned, struct{ got, want []byte }{got, encode(e)})
	case 1:
		it := w.table.Seek(e.Key)
		it.Ref().Pin()
		w.pinned = append(w.pinned, struct{ got, want []byte }{it.Ref().Entry().Value, e.Value})
	}
}

func (w *world) changeMany() {
	switch w.IntN(8) {
	case 0:
		from, end := w.key(), w.key()
		w.table.Cut(from, end, w.snapshots)
		i, j := w.want.span(from, end)
		w.want = slices.Delete(w.want, i, j)
	case 1:
		isGone := func(e btree.Entry) bool { return e.Version%5 == 0 }
		w.table.RemoveIf(w.snapshots, isGone)
		w.want = slices.DeleteFunc(w.want, isGone)
	case 2:
		var b btree.Builder
		for range w.keys / 4 {
			e := w.entry(w.key())
			if _, found := w.want.find(e.Key); !found {
				w.demand(b.AddAny(e.Key, encode(e)), "ORACLE: a builder refuses a new key")
				w.want.put(e)
			}
		}
		other := b.Finish()
		w.table.Merge(&other, w.snapshots)
	}
}

func (w *world) readRange() {
	from, end := w.key(), w.key()
	i, j := w.want.span(from, end)
	w.demand(w.table.Between(from, end) == j-i, "ORACLE: a range has a wrong count")
	w.demand(w.table.Between(from, nil) == len(w.want)-i, "ORACLE: an open range has a wrong count")
	it := w.table.Seek(from)
	it.SkipTo(end)
	w.demand(it.IsValid() == (j < len(w.want)), "ORACLE: an iterator has a wrong end")
	w.demand(!it.IsValid() || isSame(it.Entry(), w.want[j]), "ORACLE: an iterator is at a wrong entry")
}

// checkAll compares all entries, and sometimes takes a new view.
func (w *world) checkAll() {
	w.checkTable(&w.view, w.viewed, "VIEW")
	w.checkTable(&w.table, w.want, "ORACLE")
	w.checkSum()
	for _, p := range w.pinned {
		w.demand(bytes.Equal(p.got, p.want), "PINNED: protected bytes have changed")
	}
	if w.IntN(2) == 0 {
		w.view = w.table.Clone()
		w.viewed = slices.Clone(w.want)
		w.snapshots++
		w.demand(w.view.UnsharedBytes(&w.table) == 0, "VIEW: a new view takes memory")
	}
}

func (w *world) checkTable(t *btree.Table, want oracle, rule string) {
	err := t.Check()
	w.demand(err == nil, fmt.Sprint(rule, ": ", err))
	var got oracle
	t.From(nil, func(e btree.Entry) bool {
		got = append(got, e)
		return true
	})
	w.demand(t.Len() == len(want) && slices.EqualFunc(got, want, isSame), rule+": the entries differ")
	if len(want) > 0 {
		w.demand(isSame(t.Get(t.First()), want[0]), rule+": the first entry differs")
		w.demand(isSame(t.Get(t.Last()), want[len(want)-1]), rule+": the last entry differs")
	}
	got = got[:0]
	for piece := range t.Pieces {
		for r := (binfmt.Reader{Rest: piece}); len(r.Rest) > 0; {
			got = append(got, btree.ReadEntry(&r))
		}
	}
	w.demand(slices.EqualFunc(got, want, isSame), rule+": the pieces differ")
}

func (w *world) checkSum() {
	from, most := w.key(), 1+w.IntN(20_000)
	var covered, wantNext []byte
	i, _ := w.want.find(from)
	for _, e := range w.want[i:] {
		if len(covered) >= most {
			wantNext = e.Key
			break
		}
		covered = btree.AppendEntry(covered, &e)
	}
	sum, n, next := w.table.Sum(from, most)
	wantSum := crc32.Checksum(covered, crc32.MakeTable(crc32.Castagnoli))
	w.demand(sum == wantSum && n == len(covered) && bytes.Equal(next, wantNext), "ORACLE: the checksum differs")
}
