// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
)

// The value of an entry can continue in a tail: memory that the table shares, and that never changes. So a large value
// moves to another table without a copy. Such an entry has a leaf of its own.
//
// An Entry lacks its tail, which Ref.Tail returns and Pieces includes. Sum, Raw, RemoveIf and Merge do not suit a table
// with tails.

// AloneBytes is the size from which a value fills most of its leaf. As a tail, it then keeps little other memory alive.
const AloneBytes = leafBytes / 2

// PutWithTail adds an encoded entry, whose value continues in tail, at the place of its new key.
func (e *Table) PutWithTail(p Place, entry, tail []byte, snapshots uint64) {
	if p.i > 0 && p.i < len(p.leaf.ends) {
		p = e.divideAt(p, snapshots)
	}
	if p.i > 0 {
		p.k++
	}
	l := leafOf(entry, len(entry), snapshots)
	l.tail = &tail
	e.insertLeaf(p.k, l, snapshots)
	e.resized()
}

// Tail returns the rest of the entry's value, or nil.
func (r Ref) Tail() []byte {
	if r.leaf.tail == nil {
		return nil
	}
	return *r.leaf.tail
}

// head returns the encoding of the entry of a leaf with a tail, up to that tail.
func (l *leaf) head() []byte {
	value := l.entry(0).Value
	b := slices.Clip(l.buf[:len(l.buf)-len(value)-binfmt.UvarintBytes(len(value))])
	return append(binary.AppendUvarint(b, uint64(len(value)+len(*l.tail))), value...)
}
