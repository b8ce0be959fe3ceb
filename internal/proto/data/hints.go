// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
)

// A binary search among many keys misses the processor's caches at most steps. So a map keeps hints: a hash table with
// the places where updates have last found their keys. A lookup compares the key at that place, and searches if it is
// another one. So a stale hint costs only time, and changes of the leaves need not maintain the hints.

const (
	hintedKeys  = 16 // the least number of keys of a map with hints
	bucketHints = 8  // the size of a bucket

	// Keys for each bucket, in a new table and at its limits. So hints take 10 to 24 bytes for each key.
	newLoad, leastLoad, mostLoad = 3, 2, 5
)

// A hint is a place, with some bits of the hash of its key. Numbers that do not fit make a stale hint.
type hint struct{ tag, k, i uint16 }

// A bucket has the newest hint first.
type bucket [bucketHints]hint

// hints is the hash table of a map.
type hints struct{ buckets []bucket }

// of returns the bucket and the tag of a key. No tag is zero.
func (t *hints) of(key []byte) (b *bucket, tag uint16) {
	sum := hashKey(key)
	n, _ := bits.Mul64(sum, uint64(len(t.buckets)))
	return &t.buckets[n], uint16(sum) | 1
}

// index returns the index of the hint with a tag, or else of the oldest one.
func (b *bucket) index(tag uint16) (j int) {
	for j < bucketHints-1 && b[j].tag != tag {
		j++
	}
	return j
}

// hinted returns the place of a hint. The place counts as found if it has an entry, whatever its key.
func (e *entries) hinted(h hint) place {
	if int(h.k) >= e.width {
		return place{}
	}
	l := e.leaf(int(h.k))
	return place{leaf: l, k: int(h.k), i: int(h.i), found: int(h.i) < len(l.ends)}
}

// locate is find for updates, which often have the keys of earlier ones.
func (e *entries) locate(key []byte) place {
	if e.count < hintedKeys || e.width > math.MaxUint16 {
		return e.find(key)
	}
	if e.hints == nil {
		p := e.find(key)
		if p.found {
			e.hints = &hints{make([]bucket, e.count/newLoad)}
		}
		return p
	}
	b, tag := e.hints.of(key)
	j := b.index(tag)
	if b[j].tag == tag {
		p := e.hinted(b[j])
		if p.found && bytes.Equal(p.leaf.key(p.i), key) {
			return p
		}
	}
	p := e.find(key)
	if p.found {
		copy(b[1:], b[:j])
		b[0] = hint{tag, uint16(p.k), uint16(p.i)}
	}
	return p
}

// resized drops the hints if the number of keys has changed too much for them.
func (e *entries) resized() {
	if e.node == nil {
		return
	}
	if t := e.hints; t != nil && (e.count < leastLoad*len(t.buckets) || e.count > mostLoad*len(t.buckets)) {
		e.hints = nil
	}
}

// hashKey is a fast hash. Keys that collide cost a search each.
func hashKey(key []byte) uint64 {
	fold := func(x uint64) uint64 {
		high, low := bits.Mul64(x, 0x9e3779b97f4a7c15)
		return high ^ low
	}
	sum := uint64(len(key))
	for ; len(key) >= 8; key = key[8:] {
		sum = fold(sum ^ binary.LittleEndian.Uint64(key))
	}
	for _, c := range key {
		sum = bits.RotateLeft64(sum, 8) ^ uint64(c)
	}
	return fold(fold(sum))
}
