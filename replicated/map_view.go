// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"slices"
	"sync"
	"sync/atomic"

	"evensong/internal/proto/frame"
)

// A view lets a program see all its maps at one position. Callers hold its lock, except for Peek, which relies on
// moments.
type view struct {
	sync.RWMutex
	shows uint64 // how often a map has changed
}

// A moment is when changes become visible, in all maps at once. Each of them is stored before, hidden behind the old
// entry.
type moment struct{ passed atomic.Bool }

// atomicContents show the changes of one update at the same moment as other objects.
type atomicContents interface {
	contents
	// setAll applies the changes that the object covers, and returns their count.
	setAll(frame.NativeChanges, *object) int
	// setPermanent is Set for an entry that only a write can end.
	setPermanent(frame.NativeEntry)
	// complete takes the position of a new copy, before Show.
	complete(position uint64)
	// stage stores the changes, which become visible at the moment. If there is only one, the moment is nil, and the
	// change is visible at once.
	stage(*moment)
	// publish cleans up after the moment, and tells the watchers.
	publish()
	// version returns the version of a key; zero: there is no such key. The caller holds the view.
	version(key string) uint64
}

// show shows n changes of one update.
func (v *view) show(objects []*object, n int) {
	var m *moment
	if n > 1 {
		m = new(moment)
	}
	v.Lock()
	v.shows++
	for _, o := range objects {
		if c, ok := o.contents.(atomicContents); ok {
			c.stage(m)
		}
	}
	if m != nil {
		m.passed.Store(true)
	}
	for _, o := range objects {
		if c, ok := o.contents.(atomicContents); ok {
			c.publish()
		}
	}
	v.Unlock()
	for _, o := range objects {
		if _, ok := o.contents.(atomicContents); !ok {
			o.contents.Show()
		}
	}
}

func (t *table[V]) stage(m *moment) {
	for i, c := range slices.Backward(t.changes) {
		old := c.slot.entry.Load()
		t.changes[i].unused = old
		if m != nil {
			if old != nil && old.until.Load() == m { // a later change of the key, the only one that Peek may see
				t.changes[i].unused = c.entry
				continue
			}
			c.entry.before.Store(old)
			c.entry.until.Store(m)
		}
		c.slot.entry.Store(c.entry)
	}
}

func (t *table[V]) publish() {
	shown := t.shown.Load()
	for _, c := range t.changes {
		c.entry.until.Store(nil)
		c.entry.before.Store(nil)
		if c.entry.deleted && c.slot.entry.Load() == c.entry {
			shown.remove(c.slot)
		}
		if len(t.watchers) > 0 {
			t.tell(change[V]{c.slot.key, c.entry})
		}
		t.spares.add(c.unused)
	}
	if len(t.watchers) > 0 {
		t.endUpdate()
	}
	clear(t.changes)
	t.changes = t.changes[:0]
}
