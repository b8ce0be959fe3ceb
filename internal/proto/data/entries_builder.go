// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"slices"
)

// A builder makes a table in one pass, from entries in the order of their keys. Its leaves are full.
type builder struct {
	table     entries
	last      leaf // follows the table; its memory is reused
	snapshots uint64
}

// add appends an encoded entry.
func (b *builder) add(entry []byte) {
	if !b.last.fits(entry) {
		b.flush()
	}
	b.last.buf = append(b.last.buf, entry...)
	b.last.ends = append(b.last.ends, uint32(len(b.last.buf)))
}

// addAny adds an entry of a snapshot, and reports whether its key is new. Damaged memory may have put the entry out of
// order.
func (b *builder) addAny(key, entry []byte) bool {
	isNext := b.table.count == 0
	if len(b.last.ends) > 0 {
		isNext = bytes.Compare(b.last.lastKey(), key) < 0
	}
	if !isNext {
		b.flush()
		p := b.table.find(key)
		if p != b.table.end() {
			b.table.put(p, entry, b.snapshots)
			return !p.found
		}
	}
	b.add(entry)
	return true
}

// addLeaf appends a whole leaf.
func (b *builder) addLeaf(l *leaf) {
	b.flush()
	b.table.insertLeaf(b.table.width, l, b.snapshots)
}

func (b *builder) flush() {
	if len(b.last.ends) == 0 {
		return
	}
	l := &leaf{buf: bytes.Clone(b.last.buf), ends: slices.Clone(b.last.ends), snapshots: b.snapshots}
	b.table.insertLeaf(b.table.width, l, b.snapshots)
	b.last.buf = b.last.buf[:0]
	b.last.ends = b.last.ends[:0]
}

// finish returns the table. The builder can then make another one.
func (b *builder) finish() entries {
	b.flush()
	table := b.table
	b.table = entries{}
	return table
}

// removeIf removes the entries for which gone returns true, in one pass.
func (e *entries) removeIf(snapshots uint64, gone func(entry) bool) {
	b := builder{snapshots: snapshots}
	for l := range e.allLeaves {
		for i := range l.ends {
			if !gone(l.entry(i)) {
				b.add(l.encoded(i))
			}
		}
	}
	*e = b.finish()
}

// merge moves all entries of other into e, as whole leaves where it can. The tables must have no key in common.
func (e *entries) merge(other *entries, snapshots uint64) {
	merged := builder{snapshots: snapshots}
	a := e.seek(nil)
	b := other.seek(nil)
	for a.isValid() || b.isValid() {
		nextIsInB := !a.isValid() || (b.isValid() && bytes.Compare(b.key(), a.key()) < 0)
		if nextIsInB {
			a, b = b, a
		}
		l := a.leaf()
		movesWhole := a.i == 0 && (!b.isValid() || bytes.Compare(l.lastKey(), b.key()) < 0)
		if movesWhole {
			merged.addLeaf(l)
			a.nextLeaf()
		} else {
			merged.add(l.encoded(a.i))
			a.next()
		}
	}
	*e = merged.finish()
	*other = entries{}
}

// repair removes leaves that a panic has damaged, so that reading does not panic again.
func (e *entries) repair(snapshots uint64) {
	b := builder{snapshots: snapshots}
	for l := range e.allLeaves {
		if l != nil && l.isSound() {
			b.addLeaf(l)
		}
	}
	*e = b.finish()
}
