// SPDX-License-Identifier: Apache-2.0

package replicated

import "sync/atomic"

// An entry is a value of a key. Most programs read few of the values that come, so a table reuses replaced entries that
// no reader has claimed. A claimed entry never changes, except in its atomic fields.
//
// A reader claims an entry before it uses a field that is not atomic. While the reader holds the view, the table
// replaces no entry, so the claim succeeds. Peek holds no lock: see [slot.visible].
type entry[V any] struct {
	until     atomic.Pointer[moment]   // when it becomes visible; nil: it is
	before    atomic.Pointer[entry[V]] // what Peek sees until then; nil: there was no such key
	encoded   []byte                   // the value as it came
	value     V                        // only in the state entryDecoded
	version   uint64
	state     atomic.Uint32
	decodings atomic.Uint32 // by table.read
	isOwn     atomic.Bool   // it is the encoding of a V by an Update of this program, so a V holds all of it
	deleted   bool          // the key is gone
	permanent bool          // the daemon has said that only a write ends it
}

// The states of an entry. Only the table changes an unclaimed entry to spare and back.
const (
	entryClaimed = iota // a reader may refer to it, so the table never reuses it
	entryDecoded        // as entryClaimed, and its value was decoded before readers could see it
	entryUnclaimed
	entrySpare
)

// storedEntry is an *entry[V] of any V.
type storedEntry interface {
	stored() []byte
	isPermanent() bool
}

func (e *entry[V]) stored() []byte { return e.encoded }

// isPermanent reports whether a plain put is known to keep the end of the entry.
func (e *entry[V]) isPermanent() bool { return e.permanent }

// claim keeps the table from reusing an entry. It fails if the entry is spare.
func (e *entry[V]) claim() bool {
	if e.state.Load() == entryUnclaimed {
		e.state.CompareAndSwap(entryUnclaimed, entryClaimed)
	}
	return e.state.Load() <= entryDecoded
}

// visible claims and returns the entry that Peek sees; nil: there is no such key.
//
// Between a load and the claim, the table may reuse the entry for another key. So each load is repeated after the
// claim. The loop runs again only if an update has just replaced the entry, so it never waits for the table.
func (s *slot[V]) visible() *entry[V] {
	for {
		e := s.entry.Load()
		if e == nil {
			return nil
		}
		if !e.claim() || s.entry.Load() != e {
			continue
		}
		before := e.before.Load() // valid if the moment has not passed after that
		if m := e.until.Load(); m != nil && !m.passed.Load() {
			if before != nil && (!before.claim() || e.before.Load() != before) {
				continue
			}
			e = before
		}
		if e == nil || e.deleted {
			return nil
		}
		return e
	}
}

const (
	// maxShort is the longest value that shares an allocation with its entry. A table reuses only such entries.
	maxShort = 184
	// maxSpare bounds the spare entries of a table. Further ones are garbage.
	maxSpare = 1024
)

// spares are replaced entries that no reader has claimed. The goroutine that reads from the daemon owns them.
type spares[V any] []*entry[V]

// add keeps an entry, unless a reader has claimed it. No slot and no other entry may refer to it. It may be nil.
func (l *spares[V]) add(e *entry[V]) {
	if e != nil && len(*l) < maxSpare && cap(e.encoded) <= maxShort && e.state.CompareAndSwap(entryUnclaimed, entrySpare) {
		*l = append(*l, e)
	}
}

// take returns an entry with a copy of an encoded value.
func (l *spares[V]) take(value []byte, version uint64) (e *entry[V]) {
	if last := len(*l) - 1; last >= 0 {
		e, (*l)[last], *l = (*l)[last], nil, (*l)[:last]
	}
	if e == nil || cap(e.encoded) < len(value) {
		e = newEntry[V](len(value))
	}
	e.encoded, e.version = append(e.encoded[:0], value...), version
	e.state.Store(entryUnclaimed)
	return e
}

// withBytes is an entry and the array for its encoded value.
type withBytes[V, A any] struct {
	entry entry[V]
	bytes A
}

// newEntry returns an entry with room for n bytes. A short value needs no allocation of its own.
func newEntry[V any](n int) (e *entry[V]) {
	switch {
	case n <= 24:
		x := new(withBytes[V, [24]byte])
		e, x.entry.encoded = &x.entry, x.bytes[:]
	case n <= 56:
		x := new(withBytes[V, [56]byte])
		e, x.entry.encoded = &x.entry, x.bytes[:]
	case n <= 120:
		x := new(withBytes[V, [120]byte])
		e, x.entry.encoded = &x.entry, x.bytes[:]
	case n <= maxShort:
		x := new(withBytes[V, [maxShort]byte])
		e, x.entry.encoded = &x.entry, x.bytes[:]
	default:
		e = &entry[V]{encoded: make([]byte, n)}
	}
	return e
}
