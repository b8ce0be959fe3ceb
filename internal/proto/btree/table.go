// SPDX-License-Identifier: Apache-2.0

// Package btree has the sorted tables of the replicated data. Leaves hold the entries in the encoding of snapshots. So
// a small entry takes hardly more memory than its bytes, and the garbage collector has no pointers to follow. Keys and
// values that a table returns refer to its memory, and are valid until it changes.
//
// Tables are copy-on-write. Each change takes the number of snapshots that the owner has made, and first copies memory
// with another number. So the owner protects the views of all its tables by raising one counter. Other goroutines may
// then read those views. Apart from that, methods must not be called concurrently.
//
//	table.go    lookups and changes          iterator.go, scan.go  scans, counts and checksums
//	builder.go  whole tables in one pass     hints.go              finds keys without a search
//	entry.go    one entry and its encoding   leaf.go, tree.go      consecutive entries; the nodes above them
//	check.go    invariants                   tail.go               values that move without a copy
package btree

import (
	"bytes"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
)

// A Table has entries, sorted by key. The zero value is empty.
type Table struct{ tree }

// A Place is the place of an entry. If no entry has the key, it is the place where one belongs. It is valid until the
// entries change. The places of one entry are equal.
type Place struct {
	leaf  *leaf // nil: there are no entries
	k, i  int   // leaf k, entry i
	found bool
}

// Found reports whether the place has an entry.
func (p Place) Found() bool { return p.found }

// Ref returns a reference to the entry at a place that has one.
func (p Place) Ref() Ref { return Ref{p.leaf, p.i} }

// Len returns the number of entries.
func (e *Table) Len() int { return e.count }

// Find returns the place of a key.
func (e *Table) Find(key []byte) (p Place) {
	if e.count > 0 {
		p.k, p.leaf = e.search(key)
		p.i, p.found = p.leaf.search(key)
	}
	return p
}

// First returns the place of the lowest key. The table must have one.
func (e *Table) First() Place { return Place{leaf: e.leaf(0), found: true} }

// Last returns the place of the highest key. The table must have one.
func (e *Table) Last() Place {
	p := e.end()
	p.i--
	p.found = true
	return p
}

// end returns the place after the last entry.
func (e *Table) end() Place {
	if e.count == 0 {
		return Place{}
	}
	l := e.leaf(e.width - 1)
	return Place{leaf: l, k: e.width - 1, i: len(l.ends)}
}

// FindLast is Find for a key that is probably above all others.
func (e *Table) FindLast(key []byte) Place {
	if p := e.end(); p.i > 0 && bytes.Compare(p.leaf.lastKey(), key) < 0 {
		return p
	}
	return e.Find(key)
}

// Get returns the entry at a place. Its version is zero if there is none.
func (e *Table) Get(p Place) Entry {
	if !p.found {
		return Entry{}
	}
	return p.leaf.entry(p.i)
}

// Keep returns the entry at a place, encoded. Later changes do not affect it. Keep appends a small entry to memory.
func (e *Table) Keep(p Place, memory []byte) (entry, rest []byte) {
	b := p.leaf.encoded(p.i)
	if len(b) > CopiedBytes {
		p.leaf.snapshots = kept
		return b, memory
	}
	n := len(memory)
	memory = append(memory, b...)
	return memory[n:len(memory):len(memory)], memory
}

// Put stores an encoded entry at the place of its key.
func (e *Table) Put(p Place, entry []byte, snapshots uint64) {
	if p.found {
		e.splice(p, p.i+1, entry, snapshots)
		return
	}
	if len(entry) > CopiedBytes && p.i > 0 && p.i < len(p.leaf.ends) && !p.leaf.fits(entry) {
		p = e.divideAt(p, snapshots)
	}
	// A full leaf stays as it is. So keys that come in sorted order fill the leaves, and a large value is not copied.
	followsFullLeaf := p.leaf != nil && p.i == len(p.leaf.ends) && !p.leaf.fits(entry)
	if followsFullLeaf {
		p = Place{k: p.k + 1}
		if p.k < e.width {
			p.leaf = e.leaf(p.k)
		}
	}
	if p.leaf != nil && (p.i > 0 || p.leaf.fits(entry)) {
		e.splice(p, p.i, entry, snapshots)
	} else {
		e.addLeaf(p.k, entry, snapshots)
	}
	e.resized()
}

// CanOverwrite reports whether a key's entry can change in place. It must be a permanent entry without revisions, of
// the same size and another version. No view may share it.
func (p Place) CanOverwrite(key, value []byte, version, snapshots uint64) bool {
	if !p.found {
		return false
	}
	l := p.leaf
	b := l.buf[l.start(p.i)+binfmt.UvarintBytes(len(key))+len(key) : l.ends[p.i]]
	v, n := binary.Uvarint(b)
	isPlain := v != 0 && v&1 == 0
	hasSameSize := n == binfmt.UvarintBytes(version<<1) && len(b)-n == binfmt.UvarintBytes(len(value))+len(value)
	return l.snapshots == snapshots && isPlain && v>>1 != version && hasSameSize
}

// Overwrite makes a change that CanOverwrite has accepted. All places stay valid.
func (p Place) Overwrite(key, value []byte, version uint64) {
	l := p.leaf
	b := l.buf[l.start(p.i)+binfmt.UvarintBytes(len(key))+len(key) : l.ends[p.i]]
	binary.PutUvarint(b, version<<1)
	copy(b[len(b)-len(value):], value)
}

// addLeaf inserts a leaf with one entry before leaf k. At the end of a large table, further entries will follow.
func (e *Table) addLeaf(k int, entry []byte, snapshots uint64) {
	room := len(entry)
	if k == e.width && k > 0 && room <= CopiedBytes {
		room = leafBytes
	}
	e.insertLeaf(k, leafOf(entry, room, snapshots), snapshots)
}

// Remove removes the entry at a place.
func (e *Table) Remove(p Place, snapshots uint64) {
	e.splice(p, p.i+1, nil, snapshots)
	e.resized()
}

// Cut removes the entries from a key up to another one. An empty end is no end.
func (e *Table) Cut(from, end []byte, snapshots uint64) {
	for left := e.Between(from, end); left > 0; {
		it := e.Seek(from)
		n := min(left, len(it.leaf().ends)-it.i)
		e.splice(Place{leaf: it.leaf(), k: it.k, i: it.i}, it.i+n, nil, snapshots)
		left -= n
	}
	e.resized()
}

// Clone returns a view. Its entries do not change if later changes of e have a higher number of snapshots.
func (e *Table) Clone() Table { return *e }

// splice replaces the entries from a place up to an index of its leaf by one entry, or by none.
func (e *Table) splice(p Place, end int, entry []byte, snapshots uint64) {
	old := p.leaf
	count := len(old.ends)
	from := old.start(p.i)
	if old.tail != nil && entry != nil {
		e.setLeaf(p.k, leafOf(entry, len(entry), snapshots), 0, snapshots)
		e.joinSmall(p.k, snapshots)
		return
	}
	if old.start(end)-from == len(entry) && old.snapshots == snapshots { // the usual case: a value of the same length
		copy(old.buf[from:], entry)
		return
	}
	if entry == nil && end-p.i == count {
		e.deleteLeaf(p.k, snapshots)
		return
	}
	l := old.splice(p.i, end, entry, snapshots)
	if l != old || len(l.ends) != count {
		e.setLeaf(p.k, l, len(l.ends)-count, snapshots)
	}
	if len(l.buf) < leafBytes/2 {
		e.joinSmall(p.k, snapshots)
	} else {
		e.divideLarge(p.k, l, snapshots)
	}
}

// divideAt divides a leaf at a place, and returns the end of the first part. A large entry that comes there is copied
// once, and not again by divideLarge.
func (e *Table) divideAt(p Place, snapshots uint64) Place {
	low := p.leaf.part(0, p.i, snapshots)
	high := p.leaf.splice(0, p.i, nil, snapshots)
	e.setLeaf(p.k, high, -p.i, snapshots)
	e.insertLeaf(p.k, low, snapshots)
	return Place{leaf: low, k: p.k, i: p.i}
}

// divideLarge divides leaf k until its parts have the usual size, or one entry.
func (e *Table) divideLarge(k int, l *leaf, snapshots uint64) {
	count := len(l.ends)
	if len(l.buf) <= leafBytes || count == 1 {
		return
	}
	half, _ := slices.BinarySearch(l.ends, uint32(len(l.buf)/2))
	half = min(half+1, count-1)
	low := l.part(0, half, snapshots)
	high := l.part(half, count, snapshots)
	e.setLeaf(k, low, half-count, snapshots)
	e.insertLeaf(k+1, high, snapshots)
	e.divideLarge(k+1, high, snapshots)
	e.divideLarge(k, low, snapshots)
}

// joinSmall joins leaf k to a neighbor if both together are small.
func (e *Table) joinSmall(k int, snapshots uint64) {
	for j := max(k-1, 0); j <= k && j+1 < e.width; j++ {
		low := e.leaf(j)
		high := e.leaf(j + 1)
		if len(low.buf)+len(high.buf) <= leafBytes/2 && low.tail == nil && high.tail == nil {
			e.deleteLeaf(j+1, snapshots)
			e.setLeaf(j, low.join(high, snapshots), len(high.ends), snapshots)
			return
		}
	}
}
