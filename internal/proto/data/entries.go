// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"slices"
)

// entries has the entries of a map, sorted by key. Leaves hold them in the encoding of snapshots. So a small entry
// takes hardly more memory than its bytes, and the garbage collector has no pointers to follow. A snapshot refers to
// the leaves instead of copying them.
//
//	entry.go  one entry      leaf.go  consecutive entries      tree.go  the nodes above the leaves
//	entries_iterator.go  scans and counts      entries_builder.go  whole tables in one pass
type entries struct{ tree }

// place is the place of an entry: leaf k, entry i. If no entry has the key, it is the place where one belongs. It is
// valid until the entries change.
type place struct {
	leaf  *leaf // nil: there are no entries
	k, i  int
	found bool
}

func (e *entries) find(key []byte) (p place) {
	if e.count > 0 {
		p.k, p.leaf = e.search(key)
		p.i, p.found = p.leaf.search(key)
	}
	return p
}

// first returns the place of the lowest key. The table must have one.
func (e *entries) first() place { return place{leaf: e.leaf(0), found: true} }

// end returns the place after the last entry.
func (e *entries) end() place {
	if e.count == 0 {
		return place{}
	}
	l := e.leaf(e.width - 1)
	return place{leaf: l, k: e.width - 1, i: len(l.ends)}
}

// findLast is find for a key that is probably above all others.
func (e *entries) findLast(key []byte) place {
	if p := e.end(); p.i > 0 && bytes.Compare(p.leaf.lastKey(), key) < 0 {
		return p
	}
	return e.find(key)
}

// get returns the entry at a place. Its version is zero if there is none.
func (e *entries) get(p place) entry {
	if !p.found {
		return entry{}
	}
	return p.leaf.entry(p.i)
}

// keep returns the entry at a place, encoded. Later changes do not affect it. keep appends a small entry to memory.
func (e *entries) keep(p place, memory []byte) (entry, rest []byte) {
	b := p.leaf.encoded(p.i)
	if len(b) > copiedBytes {
		p.leaf.snapshots = kept
		return b, memory
	}
	n := len(memory)
	memory = append(memory, b...)
	return memory[n:len(memory):len(memory)], memory
}

// put stores an encoded entry at the place of its key. snapshots is State.snapshots.
func (e *entries) put(p place, entry []byte, snapshots uint64) {
	if p.found {
		e.splice(p, p.i+1, entry, snapshots)
		return
	}
	// A full leaf stays as it is. So keys that come in sorted order fill the leaves, and a large value is not copied.
	followsFullLeaf := p.leaf != nil && p.i == len(p.leaf.ends) && !p.leaf.fits(entry)
	if followsFullLeaf {
		p = place{k: p.k + 1}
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

// addLeaf inserts a leaf with one entry before leaf k. At the end of a large table, further entries will follow.
func (e *entries) addLeaf(k int, entry []byte, snapshots uint64) {
	room := len(entry)
	if k == e.width && k > 0 && room <= copiedBytes {
		room = leafBytes
	}
	buf := append(slices.Grow([]byte(nil), room), entry...)
	e.insertLeaf(k, &leaf{buf: buf, ends: []uint32{uint32(len(entry))}, snapshots: snapshots}, snapshots)
}

// remove removes the entry at a place.
func (e *entries) remove(p place, snapshots uint64) {
	e.splice(p, p.i+1, nil, snapshots)
	e.resized()
}

// cut removes the entries from a key up to another one. An empty end is no end.
func (e *entries) cut(from, end []byte, snapshots uint64) {
	for left := e.between(from, end); left > 0; {
		it := e.seek(from)
		n := min(left, len(it.leaf().ends)-it.i)
		e.splice(place{leaf: it.leaf(), k: it.k, i: it.i}, it.i+n, nil, snapshots)
		left -= n
	}
	e.resized()
}

// clone returns the same entries. They do not change if later changes of e have a higher number of snapshots.
func (e *entries) clone() entries { return *e }

// splice replaces the entries from a place up to an index of its leaf by one entry, or by none.
func (e *entries) splice(p place, end int, entry []byte, snapshots uint64) {
	old := p.leaf
	count := len(old.ends)
	from := old.start(p.i)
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

// divideLarge divides leaf k until its parts have the usual size, or one entry.
func (e *entries) divideLarge(k int, l *leaf, snapshots uint64) {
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
func (e *entries) joinSmall(k int, snapshots uint64) {
	for j := max(k-1, 0); j <= k && j+1 < e.width; j++ {
		low := e.leaf(j)
		high := e.leaf(j + 1)
		if len(low.buf)+len(high.buf) <= leafBytes/2 {
			e.deleteLeaf(j+1, snapshots)
			e.setLeaf(j, low.join(high, snapshots), len(high.ends), snapshots)
			return
		}
	}
}
