// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/binfmt"

// Even with a hint, a put into a large map waits for memory three times: for the bucket, for the leaf's list of ends,
// and for the entry. A processor can wait for many loads at once. So Preload reads that memory for several keys
// together, in short loops.

const (
	preloadKeys = 32      // keys that are loaded together
	cachedKeys  = 1 << 12 // a smaller map stays in the processor's caches
)

// Preload prepares for the first n of the next updates, at least one. It affects only their speed. It expects puts into
// the map of the last update.
func (s *State) Preload(updates [][]byte) (n int) {
	o := s.lastObject
	if o == nil || o.entries.count < cachedKeys || o.entries.hints == nil {
		return min(len(updates), preloadKeys)
	}
	keys := make([][]byte, 0, 2*preloadKeys)
	for ; n < min(len(updates), preloadKeys) && len(keys) < preloadKeys; n++ {
		keys = appendKeys(keys, updates[n], o.name)
	}
	s.preloaded = o.entries.preload(keys)
	return n
}

// appendKeys appends the keys that an update writes in an object, as far as the capacity of the list allows.
func appendKeys(keys [][]byte, encoded []byte, object string) [][]byte {
	r := binfmt.Reader{Rest: encoded}
	v, name := readHead(&r)
	if v == verbPut && string(name) == object {
		return append(keys, r.Take(int(r.Uint16())))
	}
	if v == verbTransact {
		for range min(int(skipChecks(&r)), cap(keys)-len(keys)) {
			var w write
			w.read(&r)
			if string(w.object) == object {
				keys = append(keys, w.key)
			}
		}
	}
	return keys
}

// preload reads the memory that locate and overwrite need for some keys. The caller must store the result, or the
// compiler would drop the loads.
func (e *entries) preload(keys [][]byte) (loaded uint16) {
	defer func() { _ = recover() }() // a damaged leaf must freeze its object, which the update does
	var (
		buckets [2 * preloadKeys]*bucket
		found   [2 * preloadKeys]hint
	)
	for j, key := range keys {
		buckets[j], found[j].tag = e.hints.of(key)
	}
	for _, b := range buckets[:len(keys)] {
		loaded += b[0].tag + b[bucketHints-1].i
	}
	for j, b := range buckets[:len(keys)] {
		found[j] = b[b.index(found[j].tag)]
	}
	for _, h := range found[:len(keys)] {
		if p := e.hinted(h); p.found {
			b := p.leaf.encoded(p.i)
			loaded += uint16(b[0] + b[len(b)/2] + b[len(b)-1])
		}
	}
	return loaded
}
