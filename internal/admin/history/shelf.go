// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"cmp"
	"encoding/json"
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

// behind is the index of the first entry whose ID is above id.
func (s *shelf) behind(id uint64) int {
	i, found := slices.BinarySearchFunc(s.entries, id, func(e entry, id uint64) int { return cmp.Compare(e.id, id) })
	if found {
		i++
	}
	return i
}

// isMany reports whether events of a kind can come by the thousand. They have a shelf of their own, and cannot push out
// the others.
func isMany(kind []byte) bool {
	switch Kind(kind) {
	case Group, Client, Omitted:
		return true
	}
	return false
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
func kindOf(b []byte) []byte {
	_, b, _ = bytes.Cut(b, []byte(`,"kind":"`))
	kind, _, _ := bytes.Cut(b, []byte(`"`))
	return kind
}

// field is a text field as it appears in JSON. Quotes inside of texts are escaped, so nothing else looks like it.
func field(name, text string) []byte {
	b, err := json.Marshal(text)
	if err != nil {
		panic("history: a text that is no JSON: " + err.Error())
	}
	return append([]byte(`"`+name+`":`), b...)
}
