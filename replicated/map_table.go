// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/statecodec"
)

// A table is the contents of a map. Peek takes no lock. The goroutine that reads from the daemon changes it.
type table[V any] struct {
	codec  Codec
	shared bool                  // callers can have the same value
	copier *statecodec.Copier[V] // for values that are not shared; nil: each reader decodes them
	view   *view
	prefix string // of all keys

	shown atomic.Pointer[index[V]]

	// For the goroutine that reads from the daemon.
	next    *index[V] // becomes shown once it is whole; nil: shown follows the changes
	nextAt  uint64    // position of next, when it is whole
	changes []step[V] // not shown yet, in their order
	spares  spares[V]

	// The view guards these.
	watchers map[*watcher[V]]struct{}
	err      error // why it has ended
}

// A slot has the present entry of a key. So an update of the key does not change the map itself.
type slot[V any] struct {
	key   string
	entry atomic.Pointer[entry[V]] // nil: the first one is not shown yet
	dead  bool                     // for the index
}

// A step replaces the entry of a slot.
type step[V any] struct {
	slot   *slot[V]
	entry  *entry[V]
	unused *entry[V] // after the step, no slot has it; may be nil
}

func newTable[V any](codec Codec, v *view) *table[V] {
	t := &table[V]{codec: codec, shared: statecodec.Immutable(reflect.TypeFor[V]()), view: v, watchers: map[*watcher[V]]struct{}{}}
	t.copier = statecodec.NewCopier[V](codec)
	t.shown.Store(new(index[V]))
	return t
}

func (t *table[V]) decode(data []byte) (v V, err error) {
	if err = t.codec.Unmarshal(data, &v); err != nil {
		var zero V
		if _, isJSON := t.codec.(statecodec.JSON); isJSON && !json.Valid(data) {
			return zero, fmt.Errorf("decode %T: %w; read values that are not JSON with WithCodec(Raw{})", v, err)
		}
		return zero, fmt.Errorf("decode %T: %w", v, err)
	}
	return v, nil
}

// get returns the value of an entry, which belongs to the caller.
func (t *table[V]) get(e *entry[V]) (V, error) {
	switch {
	case e.state.Load() != entryDecoded:
		return t.decode(e.encoded)
	case t.shared:
		return e.value, nil
	}
	v, _ := t.copier.Copy(&e.value)
	return v, nil
}

func (t *table[V]) peek(key string) (V, error) {
	if s := t.shown.Load().find(key); s != nil {
		if e := s.entry.Load(); e != nil && e.state.Load() == entryDecoded && t.shared {
			return e.value, nil
		}
		if e := s.visible(); e != nil {
			return t.read(key, e)
		}
	}
	var zero V
	if !strings.HasPrefix(key, t.prefix) {
		return zero, checkInside(t.prefix, key)
	}
	return zero, ErrNotFound
}

// A table caches a copy only if its slices, maps and pointers need at most maxGrowth times the bytes of the encoded
// value, plus growthSlack. So the cache is bounded by the size of the map. Each reader decodes a larger value.
const (
	maxGrowth   = 8
	growthSlack = 512
)

// read is get for the present entry of a key, and caches the value for later readers. Most programs read few of the
// values that come, so the first reader decodes a value. If callers need copies, the second reader caches it, because a
// value that is read only once would not repay the copy.
func (t *table[V]) read(key string, e *entry[V]) (V, error) {
	v, err := t.get(e)
	switch {
	case err != nil || e.state.Load() == entryDecoded:
	case t.shared:
		t.cache(key, e, v)
	case t.copier != nil && e.decodings.Add(1) == 2:
		if own, bytes := t.copier.Copy(new(v)); bytes <= maxGrowth*len(e.encoded)+growthSlack {
			t.cache(key, e, own)
		}
	}
	return v, err
}

// cache replaces an entry with one that also has the decoded value, unless the key has another entry by now.
func (t *table[V]) cache(key string, e *entry[V], v V) {
	decoded := newEntry[V](len(e.encoded)) // an update needs the stored bytes
	decoded.encoded = append(decoded.encoded[:0], e.encoded...)
	decoded.value = v
	decoded.version, decoded.permanent = e.version, e.permanent
	decoded.isOwn.Store(e.isOwn.Load())
	decoded.state.Store(entryDecoded)
	if s := t.shown.Load().find(key); s != nil {
		s.entry.CompareAndSwap(e, decoded)
	}
}

// find returns the slot and the entry of a key. Without one, the slot is nil and the entry empty. The caller holds the
// view.
func (t *table[V]) find(key string) (*slot[V], *entry[V]) {
	s := t.shown.Load().find(key)
	if e := s.present(); e != nil {
		e.claim()
		return s, e
	}
	return nil, &entry[V]{}
}

// present returns the entry of a slot, which may be nil; nil: there is no such key.
func (s *slot[V]) present() *entry[V] {
	if s != nil {
		if e := s.entry.Load(); e != nil && !e.deleted {
			return e
		}
	}
	return nil
}

func (t *table[V]) version(key string) uint64 {
	_, e := t.find(key)
	return e.version
}

// current returns the value and the entry of a key for a conditional update. Without the key, both are zero.
func (t *table[V]) current(key string) (v V, e *entry[V], err error) {
	t.view.RLock()
	s, e := t.find(key)
	t.view.RUnlock()
	if s != nil {
		v, err = t.read(key, e)
	}
	return v, e, err
}

// base returns the base of an entry with the decoded value v: see [statecodec.Merge].
func (t *table[V]) base(e *entry[V], v V) []byte {
	if e.encoded == nil || e.isOwn.Load() {
		return e.encoded
	}
	return statecodec.Base(t.codec, v)
}

// markOwn spares the next update of a key the encoding of its base, if the key still has this version.
func (t *table[V]) markOwn(key string, version uint64) {
	if s := t.shown.Load().find(key); s != nil {
		if e := s.visible(); e != nil && e.version == version {
			e.isOwn.Store(true)
		}
	}
}

// merge returns the value of an entry that a transaction has read, with the changes that lead to next.
func (t *table[V]) merge(read storedEntry, next []byte) ([]byte, error) {
	if _, isJSON := t.codec.(statecodec.JSON); !isJSON {
		return next, nil
	}
	e, isSameType := read.(*entry[V])
	if !isSameType {
		e = &entry[V]{encoded: read.stored()}
	}
	old, err := t.get(e)
	if err != nil {
		return nil, fmt.Errorf("%w; to replace the entry, call Delete before Put", err)
	}
	return statecodec.Merge[V](t.codec, e.encoded, t.base(e, old), next)
}

func (t *table[V]) Begin() { t.next, t.changes = new(index[V]), nil }

func (t *table[V]) complete(position uint64) { t.nextAt = position }

// setAll takes the changes in groups, so that their cache misses overlap.
func (t *table[V]) setAll(changes frame.NativeChanges, o *object) (total int) {
	x := cmp.Or(t.next, t.shown.Load())
	var list [prefetchKeys]frame.NativeChanged
	var hashes [prefetchKeys]uint64
	n := 0
	flush := func() {
		if x.isLarge() {
			x.prefetch(hashes[:n])
		}
		for i := range n {
			c := &list[i]
			t.setSlot(x.takeHashed(hashes[i], c.Key), c.Value, c.Position, c.Deleted, c.Permanent)
		}
		total, n = total+n, 0
	}
	for c := range changes.All() {
		if o.covers(c.Key) {
			list[n], hashes[n] = c, maphash.Bytes(seed, c.Key)
			n++
		}
		if n == prefetchKeys {
			flush()
		}
	}
	flush()
	return total
}

func (t *table[V]) Set(key, value []byte, version uint64, deleted bool) {
	t.setSlot(cmp.Or(t.next, t.shown.Load()).take(key), value, version, deleted, false)
}

func (t *table[V]) setPermanent(e frame.NativeEntry) {
	t.setSlot(cmp.Or(t.next, t.shown.Load()).take(e.Key), e.Value, e.Version, false, true)
}

func (t *table[V]) setSlot(s *slot[V], value []byte, version uint64, deleted, permanent bool) {
	if old := s.entry.Load(); old != nil && old.version > version {
		return
	}
	var e *entry[V]
	if deleted {
		e = &entry[V]{version: version, deleted: true}
	} else {
		e = t.spares.take(value, version)
		e.permanent = permanent
	}
	if t.next == nil {
		t.changes = append(t.changes, step[V]{slot: s, entry: e})
	} else {
		s.entry.Store(e)
	}
}

// show makes the new copy visible, and tells the watchers how it differs from the old one.
func (t *table[V]) Show() {
	t.view.Lock()
	defer t.view.Unlock()
	next := t.next
	for s, e := range next.all() {
		if e.deleted {
			next.remove(s)
		}
	}
	if len(t.watchers) > 0 {
		t.compare(t.shown.Load(), next)
	}
	t.shown.Store(next)
	t.next = nil
	t.view.shows++
}

// compare tells the watchers how a new copy differs from the old one: first the deleted keys, and then the others in
// the order of their versions. The version of a deletion is not known, so it gets the position of the new copy.
func (t *table[V]) compare(old, next *index[V]) {
	var changes []change[V]
	for s, e := range old.all() {
		if !e.deleted && next.find(s.key).present() == nil {
			changes = append(changes, change[V]{s.key, &entry[V]{deleted: true}})
		}
	}
	for s, e := range next.all() {
		if was := old.find(s.key).present(); !e.deleted && (was == nil || was.version != e.version) {
			changes = append(changes, change[V]{s.key, e})
		}
	}
	slices.SortFunc(changes, func(a, b change[V]) int {
		return cmp.Or(cmp.Compare(a.entry.version, b.entry.version), cmp.Compare(a.key, b.key))
	})
	for _, c := range changes {
		if c.entry.deleted {
			c.entry.version = t.nextAt
		}
		t.tell(c)
	}
	t.endUpdate()
}

func (t *table[V]) Stop(err error) { t.Suspend(err) }

// tell passes a change to the watchers. The caller holds the view.
func (t *table[V]) tell(c change[V]) {
	c.entry.claim()
	for w := range t.watchers {
		w.add(c)
	}
}

// endUpdate tells the watchers that they have all changes of an update, or of a new copy. The caller holds the view.
func (t *table[V]) endUpdate() {
	for w := range t.watchers {
		w.endUpdate()
	}
}

// all returns all entries, of one position.
func (t *table[V]) all() []change[V] {
	t.view.RLock()
	defer t.view.RUnlock()
	return t.allLocked()
}

func (t *table[V]) allLocked() []change[V] {
	shown := t.shown.Load()
	out := make([]change[V], 0, shown.capacity())
	for s, e := range shown.all() {
		if !e.deleted {
			e.claim()
			out = append(out, change[V]{s.key, e})
		}
	}
	return out
}
