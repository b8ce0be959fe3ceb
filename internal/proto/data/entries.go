// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"evensong/internal/proto/binfmt"
)

// leafBytes is the usual size of a leaf. A change moves half of it, and copies it if a snapshot has it.
const leafBytes = 8 << 10

// entry is a key with its value.
type entry struct {
	key, value []byte
	version    uint64       // position of the update that wrote it; zero: there is no such key
	client     Registration // whose session it ends with; zero: it is not ephemeral
	lease      leaseID      // the lease that ends it; zero: it has no time to live
	revisions
}

// revisions are the numbers of an entry in the store. They are zero in other maps, and in older entries.
type revisions struct{ create, mod, puts int64 }

// numbers returns the revisions as etcd's clients see them.
func (r revisions) numbers() revisions {
	if r.mod == 0 {
		return revisions{1, 1, 1}
	}
	return r
}

// readLong reads the fields of an entry between the zero and its version. next reads a number.
func (e *entry) readLong(next func() uint64) {
	e.lease = leaseID(next())
	if e.lease == 0 {
		e.lease, e.revisions = leaseID(next()), revisions{int64(next()), int64(next()), int64(next())}
	}
}

// isPermanent reports whether only a write can end the entry.
func (e *entry) isPermanent() bool { return e.client == 0 && e.lease == 0 }

// sizeOf returns the bytes that an entry counts against the limits. An ephemeral entry counts twice, because its client
// lists it.
func (o *object) sizeOf(e *entry) int {
	n := entryCost + len(e.key) + len(e.value)
	if e.lease != 0 {
		n += leaseCost + len(o.space.name) + len(o.name) + len(e.key)
	}
	if e.client != 0 {
		n *= 2
	}
	return n
}

func appendEntry(b []byte, e *entry) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(e.key))), e.key...)
	if e.mod != 0 {
		b = appendInts(append(b, 0, 0), int64(e.lease), e.create, e.mod, e.puts)
	} else if e.lease != 0 {
		b = binary.AppendUvarint(append(b, 0), uint64(e.lease))
	}
	if e.client == 0 {
		b = binary.AppendUvarint(b, e.version<<1)
	} else {
		b = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, e.version<<1|1), uint64(e.client))
	}
	return append(binary.AppendUvarint(b, uint64(len(e.value))), e.value...)
}

func readEntry(r *binfmt.Reader) (e entry) {
	e.key = r.Take(int(min(r.Uvarint(), leafMost)))
	v := r.Uvarint()
	if v == 0 {
		e.readLong(r.Uvarint)
		v = r.Uvarint()
	}
	e.version = v >> 1
	if v&1 != 0 {
		e.client = Registration(r.Uint64())
	}
	e.value = r.Take(int(min(r.Uvarint(), leafMost)))
	return e
}

// leafMost is more than any key or value has.
const leafMost = 1 << 30

// entries has the entries of a map, sorted by key. Leaves hold them in the encoding of snapshots. So a small entry
// takes hardly more memory than its bytes, and the garbage collector has no pointers to follow. A snapshot refers to
// the leaves instead of copying them.
type entries struct {
	leaves []*leaf // each with at least one entry
	count  int
	hints  *hints // nil: updates have found no key yet, or there are few
}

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
	snapshots uint64   // State.snapshots when buf was made: later snapshots refer to buf and ends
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

func (l *leaf) entry(i int) (e entry) {
	b := l.buf[l.start(i):l.ends[i]]
	n, b := number(b)
	e.key, b = b[:n:n], b[n:]
	v, b := number(b)
	if v == 0 {
		return l.longEntry(i)
	}
	e.version = v >> 1
	if v&1 != 0 {
		e.client, b = Registration(binary.BigEndian.Uint64(b)), b[8:]
	}
	n, b = number(b)
	e.value = b[:n:n]
	return e
}

// longEntry is entry for one with a lease or revisions.
func (l *leaf) longEntry(i int) entry {
	r := binfmt.Reader{Rest: l.buf[l.start(i):l.ends[i]]}
	e := readEntry(&r)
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

// numberBytes returns the length of a number as a uvarint.
func numberBytes[N int | uint64](n N) int { return (bits.Len64(uint64(n)|1) + 6) / 7 }

// place is the place of an entry: leaf k, entry i. If no entry has the key, it is the place where one belongs.
type place struct {
	k, i  int
	found bool
}

func (e *entries) find(key []byte) place {
	k, end := 0, len(e.leaves) // the first leaf with a higher first key is from k up to end
	for k < end {
		half := int(uint(k+end) / 2)
		if bytes.Compare(e.leaves[half].key(0), key) <= 0 {
			k = half + 1
		} else {
			end = half
		}
	}
	if len(e.leaves) == 0 {
		return place{}
	}
	k = max(k-1, 0)
	l := e.leaves[k]
	i := 0
	end = len(l.ends)
	for i < end {
		half := int(uint(i+end) / 2)
		switch c := bytes.Compare(l.key(half), key); {
		case c == 0:
			return place{k, half, true}
		case c < 0:
			i = half + 1
		default:
			end = half
		}
	}
	return place{k, i, false}
}

// get returns the entry at a place. Its version is zero if there is none.
func (e *entries) get(p place) entry {
	if !p.found {
		return entry{}
	}
	return e.leaves[p.k].entry(p.i)
}

// copiedBytes is the size of the largest entry that keep copies.
const copiedBytes = leafBytes / 8

// keep returns the entry at a place, encoded. Later changes do not affect it. keep appends a small entry to memory.
func (e *entries) keep(p place, memory []byte) (entry, rest []byte) {
	l := e.leaves[p.k]
	b := l.buf[l.start(p.i):l.ends[p.i]:l.ends[p.i]]
	if len(b) > copiedBytes {
		l.snapshots = kept
		return b, memory
	}
	n := len(memory)
	memory = append(memory, b...)
	return memory[n:len(memory):len(memory)], memory
}

// kept is the number of no snapshot: the next change of the leaf copies it.
const kept = math.MaxUint64

// put stores an encoded entry at the place of its key. snapshots is State.snapshots.
func (e *entries) put(p place, entry []byte, snapshots uint64) {
	k, i := p.k, p.i
	if p.found {
		if e.splice(k, i, i+1, entry, snapshots) {
			e.rebalance(k, snapshots)
		}
		return
	}
	e.count++
	e.resized()
	if len(e.leaves) > 0 && len(e.leaves[k].buf)+len(entry) > leafBytes && (i == 0 || i == len(e.leaves[k].ends)) {
		// A full leaf stays as it is. So keys that come in their order fill the leaves, and a large value is not
		// copied.
		if i > 0 {
			k, i = k+1, 0
		}
		if k == len(e.leaves) || len(e.leaves[k].buf)+len(entry) > leafBytes {
			e.leaves = slices.Insert(e.leaves, k, &leaf{})
		}
	}
	if len(e.leaves) == 0 {
		e.leaves = append(e.leaves, &leaf{})
	}
	e.splice(k, i, i, entry, snapshots)
	e.rebalance(k, snapshots)
}

// remove removes the entry at a place.
func (e *entries) remove(p place, snapshots uint64) {
	e.count--
	e.resized()
	e.splice(p.k, p.i, p.i+1, nil, snapshots)
	e.rebalance(p.k, snapshots)
}

// end returns the place after the last entry.
func (e *entries) end() place {
	if len(e.leaves) == 0 {
		return place{}
	}
	k := len(e.leaves) - 1
	return place{k: k, i: len(e.leaves[k].ends)}
}

// firstKey returns the lowest key; nil: there is none.
func (e *entries) firstKey() []byte {
	if len(e.leaves) == 0 {
		return nil
	}
	return e.leaves[0].key(0)
}

// findLast is find for a key that is probably above all others.
func (e *entries) findLast(key []byte) place {
	if p := e.end(); p.i > 0 && bytes.Compare(e.leaves[p.k].key(p.i-1), key) < 0 {
		return p
	}
	return e.find(key)
}

// removeIf removes the entries for which gone returns true, in one pass.
func (e *entries) removeIf(snapshots uint64, gone func(entry) bool) {
	var kept entries
	for _, l := range e.leaves {
		for i := range l.ends {
			if !gone(l.entry(i)) {
				kept.put(kept.end(), l.buf[l.start(i):l.ends[i]], snapshots)
			}
		}
	}
	*e = kept
}

// merge moves all entries of other into e, as whole leaves where it can. The tables must have no key in common.
func (e *entries) merge(other *entries, snapshots uint64) {
	var merged entries
	a := e.leaves
	b := other.leaves
	var i, j int // the next entries in the first leaves of a and b
	for len(a)+len(b) > 0 {
		nextIsInB := len(a) == 0 || (len(b) > 0 && bytes.Compare(b[0].key(j), a[0].key(i)) < 0)
		if nextIsInB {
			a, b = b, a
			i, j = j, i
		}
		l := a[0]
		movesWhole := i == 0 && (len(b) == 0 || bytes.Compare(l.key(len(l.ends)-1), b[0].key(j)) < 0)
		if movesWhole {
			merged.leaves = append(merged.leaves, l)
			merged.count += len(l.ends)
			a = a[1:]
			continue
		}
		merged.put(merged.end(), l.buf[l.start(i):l.ends[i]], snapshots)
		i++
		if i == len(l.ends) {
			a = a[1:]
			i = 0
		}
	}
	*e = merged
	*other = entries{}
}

// cut removes the entries from a key up to another one. An empty end is no end.
func (e *entries) cut(from, end []byte, snapshots uint64) {
	p, q := e.find(from), e.end()
	if len(end) > 0 {
		q = e.find(end)
	}
	if len(e.leaves) == 0 || len(end) > 0 && bytes.Compare(from, end) >= 0 {
		return
	}
	defer e.resized()
	if p.k == q.k {
		e.count -= q.i - p.i
		e.splice(p.k, p.i, q.i, nil, snapshots)
		e.rebalance(p.k, snapshots)
		return
	}
	first, last := e.leaves[p.k], e.leaves[q.k]
	e.count -= len(first.ends) - p.i + q.i
	for _, l := range e.leaves[p.k+1 : q.k] {
		e.count -= len(l.ends)
	}
	e.splice(q.k, 0, q.i, nil, snapshots)
	e.splice(p.k, p.i, len(first.ends), nil, snapshots)
	e.leaves = slices.Delete(e.leaves, p.k+1, q.k)
	if len(last.ends) == 0 {
		e.leaves = slices.Delete(e.leaves, p.k+1, p.k+2)
	}
	e.rebalance(p.k, snapshots)
}

// clone returns the same entries. They do not change if later changes of e have a higher number of snapshots.
func (e *entries) clone() entries {
	leaves, c := make([]leaf, len(e.leaves)), entries{leaves: make([]*leaf, len(e.leaves)), count: e.count}
	for i, l := range e.leaves {
		leaves[i] = *l
		c.leaves[i] = &leaves[i]
	}
	return c
}

// splice replaces the entries from i up to end by one entry, or by none. It reports whether the size of the leaf has
// changed.
func (e *entries) splice(k, i, end int, entry []byte, snapshots uint64) bool {
	l := e.leaves[k]
	from, to := l.start(i), l.start(end)
	size := len(l.buf) - (to - from) + len(entry)
	if size == len(l.buf) && l.snapshots == snapshots { // the usual case: another value of the same length
		copy(l.buf[from:], entry)
		return false
	}
	count := len(l.ends) - (end - i)
	if entry != nil {
		count++
	}
	if room := e.room(size, count); l.snapshots == snapshots && size <= cap(l.buf) && cap(l.buf) <= 2*room {
		rest := l.buf[to:]
		l.buf = l.buf[:size]
		copy(l.buf[from+len(entry):], rest)
		copy(l.buf[from:], entry)
	} else {
		buf := append(make([]byte, 0, room), l.buf[:from]...)
		l.buf, l.snapshots = append(append(buf, entry...), l.buf[to:]...), snapshots
		l.ends = slices.Clone(l.ends) // a View has the old ones
	}
	if entry != nil && i == end {
		l.ends = slices.Insert(l.ends, i, uint32(from))
	} else if entry == nil {
		l.ends = slices.Delete(l.ends, i, end)
	}
	for j := i; j < len(l.ends); j++ {
		l.ends[j] += uint32(len(entry) - (to - from))
	}
	return true
}

// room returns the capacity of a leaf. The leaf of a small map grows with it, and a leaf with large entries gets little
// spare room.
func (e *entries) room(size, count int) int {
	switch {
	case size > leafBytes/8*count:
		return size
	case len(e.leaves) > 1:
		return leafBytes
	}
	return size + size/4
}

// rebalance divides a leaf that has become too large, joins a small one to its neighbor, and removes an empty one.
func (e *entries) rebalance(k int, snapshots uint64) {
	l := e.leaves[k]
	if len(l.ends) == 0 {
		e.leaves = slices.Delete(e.leaves, k, k+1)
		return
	}
	if len(l.buf) > leafBytes && len(l.ends) > 1 {
		cut, _ := slices.BinarySearch(l.ends, uint32(len(l.buf)/2))
		cut = min(cut+1, len(l.ends)-1)
		at := l.start(cut)
		e.leaves = slices.Insert(e.leaves, k+1, e.join(snapshots, l.buf[at:]))
		e.leaves[k] = e.join(snapshots, l.buf[:at])
		e.rebalance(k+1, snapshots)
		e.rebalance(k, snapshots)
		return
	}
	for j := max(k-1, 0); j <= k && j+1 < len(e.leaves); j++ {
		if a, b := e.leaves[j].buf, e.leaves[j+1].buf; len(a)+len(b) <= leafBytes/2 {
			e.leaves = slices.Delete(e.leaves, j+1, j+2)
			e.leaves[j] = e.join(snapshots, a, b)
			return
		}
	}
}

// join returns a leaf with the entries of several buffers.
func (e *entries) join(snapshots uint64, parts ...[]byte) *leaf {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	l := &leaf{snapshots: snapshots}
	at := 0
	for _, p := range parts {
		for r := (binfmt.Reader{Rest: p}); len(r.Rest) > 0; {
			readEntry(&r)
			if r.Short { // the loop would never end
				panic("a leaf is damaged")
			}
			l.ends = append(l.ends, uint32(at+len(p)-len(r.Rest)))
		}
		at += len(p)
	}
	l.buf = make([]byte, 0, e.room(size, len(l.ends)))
	for _, p := range parts {
		l.buf = append(l.buf, p...)
	}
	return l
}

// from yields the entries from a key on.
func (e *entries) from(key []byte, yield func(entry) bool) {
	p := e.find(key)
	k, i := p.k, p.i
	for ; k < len(e.leaves); k, i = k+1, 0 {
		for ; i < len(e.leaves[k].ends); i++ {
			if !yield(e.leaves[k].entry(i)) {
				return
			}
		}
	}
}

// repair removes leaves that a panic has damaged, so that reading does not panic again.
func (e *entries) repair() {
	e.leaves = slices.DeleteFunc(e.leaves, func(l *leaf) bool { return l == nil || !l.isSound() })
	e.count = 0
	for _, l := range e.leaves {
		e.count += len(l.ends)
	}
}

func (l *leaf) isSound() bool {
	r := binfmt.Reader{Rest: l.buf}
	for _, end := range l.ends {
		readEntry(&r)
		if r.Short || len(l.buf)-len(r.Rest) != int(end) {
			return false
		}
	}
	return len(l.ends) > 0 && len(r.Rest) == 0
}
