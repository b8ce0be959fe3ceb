// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
)

// shelfBytes is the capacity of each shelf. The oldest events are dropped first.
const shelfBytes = 1 << 20

// shelf is a bounded list of events in the order of their IDs.
type shelf struct {
	entries []entry
	bytes   int
}

// entry is an event as JSON, which does not change.
type entry struct {
	id   uint64
	json []byte
}

func (s *shelf) add(e entry) {
	s.entries, s.bytes = append(s.entries, e), s.bytes+len(e.json)
	drop := 0
	for ; s.bytes > shelfBytes; drop++ {
		s.bytes -= len(s.entries[drop].json)
		s.entries[drop].json = nil
	}
	s.entries = s.entries[drop:]
}

// behind returns the entries of a shelf whose IDs are above id.
func behind(entries []entry, id uint64) []entry {
	i, found := slices.BinarySearchFunc(entries, id, func(e entry, id uint64) int { return cmp.Compare(e.id, id) })
	if found {
		i++
	}
	return entries[i:]
}

// IDOf reads the ID at the beginning of an event in JSON.
func IDOf(b []byte) (uint64, bool) {
	b, ok := bytes.CutPrefix(b, []byte(`{"id":`))
	i := bytes.IndexByte(b, ',')
	if !ok || i < 0 {
		return 0, false
	}
	id, err := strconv.ParseUint(string(b[:i]), 10, 64)
	return id, err == nil
}

// kindOf reads the kind of an event in JSON. Only the ID and the time come before it.
func kindOf(b []byte) Kind {
	_, b, _ = bytes.Cut(b, []byte(`,"kind":"`))
	kind, _, _ := bytes.Cut(b, []byte(`"`))
	return Kind(kind)
}
