// SPDX-License-Identifier: Apache-2.0

package btree

import "bytes"

// An Iterator is at an entry, or behind the last one. It is valid until the entries change.
type Iterator struct {
	table *Table
	run   []*leaf // leaf k, and some that follow it
	k, i  int
}

// Seek returns an iterator at the first entry whose key is not lower.
func (e *Table) Seek(key []byte) Iterator {
	p := e.Find(key)
	it := Iterator{table: e, run: e.run(p.k), k: p.k, i: p.i - 1}
	if it.IsValid() {
		it.Next()
	}
	return it
}

// IsValid reports whether the iterator is at an entry.
func (it *Iterator) IsValid() bool { return len(it.run) > 0 }

func (it *Iterator) leaf() *leaf { return it.run[0] }

// Key returns the key of the entry.
func (it *Iterator) Key() []byte { return it.leaf().key(it.i) }

// Entry returns the entry.
func (it *Iterator) Entry() Entry { return it.leaf().entry(it.i) }

// Ref returns a reference to the entry.
func (it *Iterator) Ref() Ref { return Ref{it.leaf(), it.i} }

// Next moves to the next entry.
func (it *Iterator) Next() {
	it.i++
	if it.i == len(it.leaf().ends) {
		it.nextLeaf()
	}
}

// nextLeaf moves to the first entry of the next leaf.
func (it *Iterator) nextLeaf() {
	it.k++
	it.i = 0
	it.run = it.run[1:]
	if len(it.run) == 0 {
		it.run = it.table.run(it.k)
	}
}

// SkipTo moves forward to the first entry whose key is not lower. That is usually near.
func (it *Iterator) SkipTo(key []byte) {
	for steps := 0; it.IsValid() && bytes.Compare(it.Key(), key) < 0; steps++ {
		if steps == 2 {
			*it = it.table.Seek(key)
			return
		}
		it.Next()
	}
}

// From yields the entries from a key on.
func (e *Table) From(key []byte, yield func(Entry) bool) {
	it := e.Seek(key)
	for it.IsValid() && yield(it.Entry()) {
		it.Next()
	}
}

// Between counts the entries from a key up to another one. An empty end is no end.
func (e *Table) Between(from, end []byte) int {
	p := e.Find(from)
	q := e.end()
	if len(end) > 0 {
		q = e.Find(end)
	}
	if p.k > q.k {
		return 0
	}
	return max(e.countIn(p.k, q.k)+q.i-p.i, 0)
}

// A Ref refers to an entry that an iterator has passed. It is valid until the entries change.
type Ref struct {
	leaf *leaf
	i    int
}

// Entry returns the entry.
func (r Ref) Entry() Entry { return r.leaf.entry(r.i) }

// Pin protects the key and the value that Entry returns from all later changes of the table.
func (r Ref) Pin() { r.leaf.snapshots = kept }
