// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"hash/crc32"
	"slices"
)

// Pieces yields the encoding of all entries, in their order. The pieces are the table's own memory, and last like a
// view.
func (e *Table) Pieces(yield func([]byte) bool) {
	e.allLeaves(func(l *leaf) bool {
		if l.tail != nil {
			return yield(l.head()) && yield(*l.tail)
		}
		return yield(l.buf)
	})
}

// UnsharedBytes returns the memory that a view does not share with the present table.
func (e *Table) UnsharedBytes(present *Table) int { return e.bytesOutside(&present.tree) }

// Raw calls visit with the key and the encoding of each entry, which ends with the value. If the table has no view,
// visit may change the bytes of keys and values. The order of the keys must be the same afterwards.
func (e *Table) Raw(visit func(key, encoded []byte)) {
	for l := range e.allLeaves {
		for i := range l.ends {
			visit(l.key(i), l.encoded(i))
		}
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns the checksum of the entries from a key on that begin in the first most bytes. next is the key after them;
// nil: there is none. The result does not depend on the leaves.
func (e *Table) Sum(from []byte, most int) (sum uint32, n int, next []byte) {
	for it := e.Seek(from); it.IsValid(); it.nextLeaf() {
		l := it.leaf()
		i := it.i
		if n >= most {
			return sum, n, l.key(i)
		}
		start := l.start(i)
		last, _ := slices.BinarySearch(l.ends[i:], uint32(start+most-n))
		end := min(i+last+1, len(l.ends))
		b := l.buf[start:l.start(end)]
		sum, n = crc32.Update(sum, castagnoli, b), n+len(b)
		if end < len(l.ends) {
			return sum, n, l.key(end)
		}
	}
	return sum, n, nil
}
