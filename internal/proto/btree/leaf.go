// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

const (
	// leafBytes is the usual size of a leaf. A change moves half of it, and copies it if a snapshot has it.
	leafBytes = 8 << 10
	// CopiedBytes is the size of the largest entry that Keep copies.
	CopiedBytes = leafBytes / 8
	// kept is a value of leaf.snapshots that no state has. So the next change of the leaf copies it.
	kept = math.MaxUint64
)

// leaf has consecutive entries. One larger than leafBytes has a single entry.
//
//	entry   length of the key · key · extra · 2 * version, and 1 if it is ephemeral · client 8 if it is ephemeral ·
//	        length of the value · value
//	extra   nothing; or 0 · lease; or in the store 0 · 0 · lease · create · mod · puts
//
// The other numbers are uvarint. No version is zero.
type leaf struct {
	buf       []byte
	ends      []uint32 // where each entry ends in buf
	snapshots uint64   // the number of snapshots when the leaf was made: later snapshots and views refer to it
	tail      *[]byte  // the rest of the value of the only entry; nil: none
}

// leafOf returns a leaf with one entry, and a capacity of at least room.
func leafOf(entry []byte, room int, snapshots uint64) *leaf {
	buf := append(slices.Grow([]byte(nil), room), entry...)
	return &leaf{buf: buf, ends: []uint32{uint32(len(entry))}, snapshots: snapshots}
}

func (l *leaf) start(i int) int {
	if i == 0 {
		return 0
	}
	return int(l.ends[i-1])
}

func (l *leaf) key(i int) []byte {
	b := l.buf[l.start(i):]
	if n := int(b[0]); n < 0x80 { // each step of a search comes here, and the compiler does not inline number
		return b[1 : 1+n]
	}
	n, b := number(b)
	return b[:n]
}

func (l *leaf) entry(i int) (e Entry) {
	b := l.buf[l.start(i):l.ends[i]]
	n, b := number(b)
	e.Key = b[:n:n]
	b = b[n:]
	v, b := number(b)
	if v == 0 {
		return l.longEntry(i)
	}
	e.Version = v >> 1
	if v&1 != 0 {
		e.Client = update.Registration(binary.BigEndian.Uint64(b))
		b = b[8:]
	}
	n, b = number(b)
	e.Value = b[:n:n]
	return e
}

// longEntry decodes an entry that has a lease or revisions.
func (l *leaf) longEntry(i int) Entry {
	r := binfmt.Reader{Rest: l.buf[l.start(i):l.ends[i]]}
	e := ReadEntry(&r)
	if r.Short {
		panic("a leaf is damaged")
	}
	return e
}

// number takes a number of variable length off the front of b.
func number(b []byte) (n uint64, rest []byte) {
	if b[0] < 0x80 { // the usual length
		return uint64(b[0]), b[1:]
	}
	n, k := binary.Uvarint(b)
	return n, b[k:]
}

// search returns the index of the entry with a key, or else the index where it belongs.
func (l *leaf) search(key []byte) (i int, found bool) {
	end := len(l.ends)
	for i < end {
		half := int(uint(i+end) / 2)
		switch c := bytes.Compare(l.key(half), key); {
		case c == 0:
			return half, true
		case c < 0:
			i = half + 1
		default:
			end = half
		}
	}
	return i, false
}

// encoded returns the bytes of an entry.
func (l *leaf) encoded(i int) []byte { return l.buf[l.start(i):l.ends[i]:l.ends[i]] }

func (l *leaf) lastKey() []byte { return l.key(len(l.ends) - 1) }

// fits reports whether the leaf has room for another entry.
func (l *leaf) fits(entry []byte) bool { return l.tail == nil && len(l.buf)+len(entry) <= leafBytes }

// splice replaces the entries from i up to end by one entry, or by none. It returns a copy if a snapshot has the leaf.
func (l *leaf) splice(i, end int, entry []byte, snapshots uint64) *leaf {
	old := l.buf
	from := l.start(i)
	to := l.start(end)
	growth := len(entry) - (to - from)
	size := len(old) + growth
	isShared := l.snapshots != snapshots
	if isShared {
		l = &leaf{ends: append(make([]uint32, 0, len(l.ends)+1), l.ends...), snapshots: snapshots}
	}
	if entry == nil {
		l.ends = slices.Delete(l.ends, i, end)
	} else if i == end {
		l.ends = slices.Insert(l.ends, i, uint32(from))
	}
	for j := i; j < len(l.ends); j++ {
		l.ends[j] += uint32(growth)
	}
	room := roomFor(size, len(l.ends))
	isWasteful := growth < 0 && cap(old) > 2*room
	if isShared || size > cap(old) || isWasteful {
		l.buf = append(slices.Grow([]byte(nil), room), old[:from]...)
		l.buf = append(append(l.buf, entry...), old[to:]...)
		return l
	}
	l.buf = old[:size]
	copy(l.buf[from+len(entry):], old[to:])
	copy(l.buf[from:], entry)
	return l
}

// roomFor returns the capacity of a leaf. A leaf with large entries gets no spare room.
func roomFor(size, count int) int {
	if size > CopiedBytes*count {
		return size
	}
	return min(size+size/4, max(size, leafBytes))
}

// part returns a new leaf with the entries from i up to end.
func (l *leaf) part(i, end int, snapshots uint64) *leaf {
	from := l.start(i)
	b := l.buf[from:l.start(end)]
	part := &leaf{ends: slices.Clone(l.ends[i:end]), snapshots: snapshots}
	part.buf = append(slices.Grow(part.buf, roomFor(len(b), end-i)), b...)
	for j := range part.ends {
		part.ends[j] -= uint32(from)
	}
	return part
}

// join returns a new leaf with the entries of l, and then those of next.
func (l *leaf) join(next *leaf, snapshots uint64) *leaf {
	both := &leaf{buf: slices.Concat(l.buf, next.buf), ends: slices.Concat(l.ends, next.ends), snapshots: snapshots}
	for j := len(l.ends); j < len(both.ends); j++ {
		both.ends[j] += uint32(len(l.buf))
	}
	return both
}

func (l *leaf) isSound() bool {
	r := binfmt.Reader{Rest: l.buf}
	for _, end := range l.ends {
		ReadEntry(&r)
		if r.Short || len(l.buf)-len(r.Rest) != int(end) {
			return false
		}
	}
	return len(l.ends) > 0 && len(r.Rest) == 0
}
