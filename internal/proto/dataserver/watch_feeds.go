// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"bytes"
	"slices"

	"evensong/internal/proto/data"
)

// A feed has all watchers with the same range and filters. A change wakes only the feeds of its key, and they wake
// only their watchers that were up to date. So watchers of other keys and paused watchers add nothing to its cost.
type feed struct {
	data.Watch
	id     rangeID
	number uint64 // no other feed of the daemon ever has it
	count  int    // the number of its watchers
	idle   []*watcher
	last   int64    // no later revision has an event
	head   int64    // cursor behind the newest batch
	newest batchKey // the key of that batch
	isLost bool     // it is for another store, and not in the tree
}

const (
	feedCost = 384
	// Feeds whose keys take more than longKeyBytes can fill only half of the memory for watchers.
	longKeyBytes = 2 << 10
	// sortedKeys is the number of changed keys that one search of the tree takes.
	sortedKeys = 4096
)

// feedID returns the ID of the feed for a watch. It cuts bounds that are longer than any key, which selects the same
// keys.
func feedID(w *data.Watch) rangeID {
	from, end := data.Keys{Key: cutBound(w.Key), End: cutBound(w.End)}.Bounds()
	id := rangeID{keyRange: keyRange{string(from), string(end)}}
	for i, isSet := range []bool{w.NoPut, w.NoDelete, w.Previous} {
		if isSet {
			id.number |= 1 << i
		}
	}
	return id
}

func cutBound(b []byte) []byte { return b[:min(len(b), data.MaxStoreKey+1)] }

func (r *keyRange) cost() int { return feedCost + 2*(len(r.from)+len(r.end)) }

// join returns the feed for a new watcher, or nil if the memory for watchers is full.
func (ws *watchers) join(w *data.Watch) *feed {
	id := feedID(w)
	cost := watcherCost
	limit := ws.memory
	place := ws.feeds.find(id)
	if place == nil {
		cost += id.cost()
	}
	if cost > watcherCost+feedCost+2*longKeyBytes {
		limit /= 2
	}
	if ws.bytes+cost > limit {
		return nil
	}
	if place == nil {
		ws.numbers++
		f := &feed{Watch: *w, id: id, number: ws.numbers, last: ws.seen}
		f.Keys = data.Keys{Key: bytes.Clone(cutBound(w.Key)), End: bytes.Clone(cutBound(w.End))}
		place = ws.feeds.add(id)
		*place = f
	}
	ws.bytes += cost
	ws.count++
	(*place).count++
	return *place
}

// leave takes a watcher out of its feed.
func (ws *watchers) leave(w *watcher) {
	f := w.feed
	if !w.isBehind {
		moved := f.idle[len(f.idle)-1]
		moved.idleAt = w.idleAt
		f.idle[w.idleAt] = moved
		f.idle = shorten(f.idle, len(f.idle)-1)
	}
	w.feed = nil
	ws.bytes -= watcherCost
	ws.count--
	f.count--
	if f.count > 0 {
		return
	}
	ws.bytes -= f.id.cost()
	if !f.isLost {
		ws.feeds.remove(f.id)
	}
}

// shorten keeps the first n elements of a list, and frees most of the memory of the others.
func shorten[T any](list []T, n int) []T {
	const few = 8
	if cap(list) > 4*n+few {
		return append([]T(nil), list[:n]...)
	}
	clear(list[n:])
	return list[:n]
}

// rest notes that a watcher has all its events.
func (f *feed) rest(w *watcher) {
	w.isBehind = false
	w.idleAt = len(f.idle)
	f.idle = append(f.idle, w)
}

// observe follows the store after an update, or after the daemon has taken another state.
func (ws *watchers) observe(st *data.Store) {
	if st == nil || st.Revision() == ws.seen && st.ID() == ws.store {
		return
	}
	revision := st.Revision()
	switch {
	case ws.count == 0:
	case st.ID() != ws.store:
		for _, f := range ws.feeds.root.all(nil) {
			(*f).isLost = true
			ws.wake(*f, ws.seen+1, revision)
		}
		ws.feeds.root = nil
	case revision < ws.seen: // the daemon applies old entries again
		return
	case st.Compacted() > ws.seen+1: // the history lacks changes
		for _, f := range ws.feeds.root.all(nil) {
			ws.wake(*f, ws.seen+1, revision)
		}
	default:
		for key := range st.ChangedKeys(ws.seen + 1) {
			ws.changed = append(ws.changed, key)
			if len(ws.changed) == sortedKeys {
				ws.wakeChanged(revision)
			}
		}
		ws.wakeChanged(revision)
	}
	ws.store = st.ID()
	ws.seen = revision
}

// wakeChanged wakes the feeds of the keys in changed, and empties that list.
func (ws *watchers) wakeChanged(revision int64) {
	slices.SortFunc(ws.changed, bytes.Compare)
	ws.found = ws.feeds.root.touching(ws.found, ws.changed)
	for _, f := range ws.found {
		ws.wake(*f, ws.seen+1, revision)
	}
	clear(ws.found)
	clear(ws.changed)
	ws.found = ws.found[:0]
	ws.changed = ws.changed[:0]
}

// wake notes that a feed may have events in some new revisions, and has none between its last one and these.
func (ws *watchers) wake(f *feed, from, last int64) {
	if f.head > f.last {
		ws.batches.extend(f.newest, f.head, from)
		f.head = from
	}
	f.last = last
	idle := f.idle
	f.idle = f.idle[:0]
	for _, w := range idle {
		if w.next > last && !f.isLost { // it starts in the future
			f.rest(w)
			continue
		}
		w.next = max(w.next, from)
		w.isBehind = true
		ws.enqueue(w)
	}
	clear(idle[len(f.idle):])
}
