// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"bytes"
	"slices"
)

// A Builder makes a table in one pass, from entries in the order of their keys. Its leaves are full.
type Builder struct {
	table     Table
	last      leaf // follows the table; its memory is reused
	snapshots uint64
}

// Add appends an encoded entry.
func (b *Builder) Add(entry []byte) {
	if !b.last.fits(entry) {
		b.flush()
	}
	b.last.buf = append(b.last.buf, entry...)
	b.last.ends = append(b.last.ends, uint32(len(b.last.buf)))
}

// AddAny adds an entry of a snapshot, and reports whether its key is new. Damaged memory may have put the entry out of
// order.
func (b *Builder) AddAny(key, entry []byte) bool {
	isNext := b.table.count == 0
	if len(b.last.ends) > 0 {
		isNext = bytes.Compare(b.last.lastKey(), key) < 0
	}
	if !isNext {
		b.flush()
		p := b.table.Find(key)
		if p != b.table.end() {
			b.table.Put(p, entry, b.snapshots)
			return !p.found
		}
	}
	b.Add(entry)
	return true
}

// addLeaf appends a whole leaf.
func (b *Builder) addLeaf(l *leaf) {
	b.flush()
	b.table.insertLeaf(b.table.width, l, b.snapshots)
}

func (b *Builder) flush() {
	if len(b.last.ends) == 0 {
		return
	}
	l := &leaf{buf: bytes.Clone(b.last.buf), ends: slices.Clone(b.last.ends), snapshots: b.snapshots}
	b.table.insertLeaf(b.table.width, l, b.snapshots)
	b.last.buf = b.last.buf[:0]
	b.last.ends = b.last.ends[:0]
}

// Finish returns the table. The builder can then make another one.
func (b *Builder) Finish() Table {
	b.flush()
	table := b.table
	b.table = Table{}
	return table
}

// RemoveIf removes the entries for which gone returns true, in one pass.
func (e *Table) RemoveIf(snapshots uint64, gone func(Entry) bool) {
	b := Builder{snapshots: snapshots}
	for l := range e.allLeaves {
		for i := range l.ends {
			if !gone(l.entry(i)) {
				b.Add(l.encoded(i))
			}
		}
	}
	*e = b.Finish()
}

// Merge moves all entries of other into e, as whole leaves where it can. The tables must have no key in common.
func (e *Table) Merge(other *Table, snapshots uint64) {
	merged := Builder{snapshots: snapshots}
	a := e.Seek(nil)
	b := other.Seek(nil)
	for a.IsValid() || b.IsValid() {
		nextIsInB := !a.IsValid() || (b.IsValid() && bytes.Compare(b.Key(), a.Key()) < 0)
		if nextIsInB {
			a, b = b, a
		}
		l := a.leaf()
		movesWhole := a.i == 0 && (!b.IsValid() || bytes.Compare(l.lastKey(), b.Key()) < 0)
		if movesWhole {
			merged.addLeaf(l)
			a.nextLeaf()
		} else {
			merged.Add(l.encoded(a.i))
			a.Next()
		}
	}
	*e = merged.Finish()
	*other = Table{}
}

// Repair removes leaves that a panic has damaged, so that reading does not panic again.
func (e *Table) Repair(snapshots uint64) {
	b := Builder{snapshots: snapshots}
	for l := range e.allLeaves {
		if l != nil && l.isSound() {
			b.addLeaf(l)
		}
	}
	*e = b.Finish()
}
