// SPDX-License-Identifier: Apache-2.0

package data

import (
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Even with a hint, a put into a large map waits for memory three times: for the bucket, for the leaf's list of ends,
// and for the entry. A processor can wait for many loads at once. So Preload reads that memory for several keys
// together, in short loops.

const (
	preloadKeys = 32      // keys that are loaded together
	cacheLine   = 64      // bytes
	cachedKeys  = 1 << 12 // a smaller map stays in the processor's caches
)

// Preload prepares for the first n of the next updates, at least one. It affects only their speed. It expects puts into
// the map of the last update.
func (s *State) Preload(updates [][]byte) (n int) {
	o := s.lastObject
	if o == nil || o.frozen != "" || o.entries.count < cachedKeys || o.entries.hints == nil {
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
	v, name := update.ReadHead(&r)
	if v == update.VerbPut && string(name) == object {
		return append(keys, r.Take(int(r.Uint16())))
	}
	if v == update.VerbTransact {
		for range min(int(update.SkipChecks(&r)), cap(keys)-len(keys)) {
			var w update.ParsedWrite
			w.Read(&r)
			if string(w.Object) == object {
				keys = append(keys, w.Key)
			}
		}
	}
	return keys
}

// preload reads the memory that locate and overwrite need for some keys. The caller must store the result, or the
// compiler would drop the loads. It skips a damaged leaf, because only an update may freeze the object.
func (e *entries) preload(keys [][]byte) (loaded uint16) {
	var (
		buckets [2 * preloadKeys]*bucket
		found   [2 * preloadKeys]hint
		leaves  [2 * preloadKeys]*leaf
		ends    [2 * preloadKeys]int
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
	for j, h := range found[:len(keys)] { // the walk mispredicts branches, so it stays apart from the slow loads
		if int(h.k) < e.width {
			leaves[j] = e.leaf(int(h.k))
		}
	}
	for j, l := range leaves[:len(keys)] {
		if l != nil && int(found[j].i) < len(l.ends) {
			ends[j] = min(int(l.ends[found[j].i]), len(l.buf))
		}
	}
	for j, end := range ends[:len(keys)] {
		if end > 0 {
			b := leaves[j].buf
			loaded += uint16(b[end-1] + b[max(end-1-cacheLine, 0)] + b[max(end-1-2*cacheLine, 0)])
		}
	}
	return loaded
}
