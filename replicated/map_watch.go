// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"evensong/internal/shared/inbox"
)

// Entry is an entry of a map that a loop over [Map.Watch] receives.
type Entry[V any] struct {
	Key     string
	Value   V    // zero if the key was deleted
	Deleted bool // the map no longer has the key
	// Version is the position of the change among all updates. It is the same in all programs, and grows with each
	// change of the key. If the key was deleted while the connection was lost, or with many thousands of others, it is
	// the position of the new copy.
	Version uint64
	// Synced marks the end of the first entries in [Map.WatchSynced]. All other fields are zero then.
	Synced bool
}

// maxBehind is how far a watcher can be behind, in bytes. Its largest update does not count: one delete or one new copy
// can be larger, and no loop could keep up with that.
const maxBehind = 8 << 20

// changeCost is the cost of a change beside its key and value.
const changeCost = 64

type change[V any] struct {
	key   string
	entry *entry[V]
}

// A watcher collects changes for one loop. The view guards it.
type watcher[V any] struct {
	queue   []change[V]
	bytes   int           // of the queue
	latest  int           // bytes of the update that is being added
	largest int           // bytes of the largest update in the queue
	err     error         // after the queue
	ready   chan struct{} // wakes the loop
}

func (w *watcher[V]) add(c change[V]) {
	if w.err != nil {
		return
	}
	w.latest += len(c.key) + len(c.entry.encoded) + changeCost
	w.queue = append(w.queue, c)
}

// endUpdate wakes the loop for the changes that add has taken, or ends it if it is too far behind.
func (w *watcher[V]) endUpdate() {
	w.bytes, w.largest, w.latest = w.bytes+w.latest, max(w.largest, w.latest), 0
	if w.bytes-w.largest > maxBehind {
		w.queue, w.err = nil, ErrSlow
	}
	inbox.Wake(w.ready)
}

func (w *watcher[V]) end(err error) {
	w.err = err
	inbox.Wake(w.ready)
}

// Watch returns an iterator. It first yields the entries of the map, sorted by key. Then it yields each change, in the
// order in which all programs see the changes:
//
//	for c, err := range limits.Watch(ctx) {
//		if err != nil {
//			log.Print(err) // a value of another type, or the last pair
//			continue
//		}
//		fmt.Println(c.Key, c.Value, c.Deleted)
//	}
//
// Watch waits as long as ctx allows, also while there is no majority. After a lost connection, several changes of a key
// can arrive as one, and deleted keys arrive first. The same holds after one update has deleted many thousands of keys.
// If a value is not of type V, the pair has its key and an error, and the loop can continue.
//
// The loop ends without an error after [Map.Close] or [Space.Close]. Otherwise the last pair holds the error: the error
// of ctx, [ErrStopped], [ErrOtherData], or [ErrSlow] if the loop was more than 8 MiB behind. The largest update does
// not count. If the program loses its right to the keys, the error is client.ErrAuth. The copy resumes when the right
// is back, and then a new loop can begin.
func (m *Map[V]) Watch(ctx context.Context) iter.Seq2[Entry[V], error] { return m.watch(ctx, false) }

// WatchSynced is like [Map.Watch], but also yields a mark between the first entries and the changes: an [Entry] with
// Synced set. So a program knows when it has seen the whole map, also if that is empty.
func (m *Map[V]) WatchSynced(ctx context.Context) iter.Seq2[Entry[V], error] {
	return m.watch(ctx, true)
}

func (m *Map[V]) watch(ctx context.Context, marked bool) iter.Seq2[Entry[V], error] {
	return func(yield func(Entry[V], error) bool) {
		t := m.table
		w := &watcher[V]{ready: make(chan struct{}, 1)}
		t.view.Lock()
		first := t.allLocked()
		if w.err = t.err; w.err == nil {
			t.watchers[w] = struct{}{}
		} else {
			first = nil
		}
		mark := marked && w.err == nil
		t.view.Unlock()
		defer func() {
			t.view.Lock()
			defer t.view.Unlock()
			delete(t.watchers, w)
		}()
		slices.SortFunc(first, func(a, b change[V]) int { return cmp.Compare(a.key, b.key) })
		for changes := first; ; {
			for _, c := range changes {
				if ctx.Err() != nil {
					break
				}
				e := Entry[V]{Key: c.key, Deleted: c.entry.deleted, Version: c.entry.version}
				var err error
				if !e.Deleted {
					if e.Value, err = t.get(c.entry); err != nil {
						err = fmt.Errorf("watch map %q: key %q: %w", m.name, c.key, err)
					}
				}
				if !yield(e, err) {
					return
				}
			}
			if mark && ctx.Err() == nil && !yield(Entry[V]{Synced: true}, nil) {
				return
			}
			mark = false
			t.view.Lock()
			err := w.err
			changes, w.queue, w.bytes, w.largest = w.queue, nil, 0, 0
			t.view.Unlock()
			if ctx.Err() != nil {
				err, changes = ctx.Err(), nil
			}
			switch {
			case len(changes) > 0:
			case errors.Is(err, errClosed) || errors.Is(err, errMapClosed):
				return
			case err != nil:
				yield(Entry[V]{}, fmt.Errorf("watch map %q: %w", m.name, err))
				return
			default:
				select {
				case <-w.ready:
				case <-ctx.Done():
				}
			}
		}
	}
}
