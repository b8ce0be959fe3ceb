// SPDX-License-Identifier: Apache-2.0

package data

import (
	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// preloadKeys is the usual number of keys that are loaded together. The last transaction can add more.
const preloadKeys = btree.MaxPreload / 2

// Preload prepares for the first n of the next updates, at least one. It affects only their speed. It expects puts into
// the map of the last update.
func (s *State) Preload(updates [][]byte) (n int) {
	o := s.lastObject
	if o == nil || o.frozen != "" || !o.entries.NeedsPreload() {
		return min(len(updates), preloadKeys)
	}
	keys := make([][]byte, 0, btree.MaxPreload)
	for ; n < min(len(updates), preloadKeys) && len(keys) < preloadKeys; n++ {
		keys = appendKeys(keys, updates[n], o.name)
	}
	s.preloaded = o.entries.Preload(keys)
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
