// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"unicode/utf8"

	"evensong/internal/proto/data"
	"evensong/internal/shared/statecodec"
)

// Map is a map from strings to values that all programs of a space share. The program has a copy of it, which the
// daemons keep up to date. [OpenMap] opens it. All methods may be called concurrently.
//
// Values that a method returns belong to the caller. Arguments are copied before a method returns.
type Map[V any] struct {
	space  *Space
	name   string
	object *object
	table  *table[V]

	mu      sync.Mutex
	changes map[string]chan struct{} // keys that an Update of this program works on
}

// mapKey finds an open map.
type mapKey struct {
	name  string
	value reflect.Type
}

type openMap interface{ base() *object }

func (m *Map[V]) base() *object { return m.object }

// OpenMap opens a map, and returns when the program has a copy of all its entries. A map exists as soon as a program
// writes into it. A name has 1 to 255 bytes of UTF-8, without '/' and control characters. Opening a map twice costs
// nothing.
//
// With the default codec, V can be any type that encoding/json supports. Only exported fields are stored, and OpenMap
// refuses a struct that has no such field. You can add fields to V later. Do not rename a field: stored values keep the
// old name.
func OpenMap[V any](ctx context.Context, s *Space, name string) (*Map[V], error) {
	err := checkName(name)
	if err == nil {
		err = statecodec.CheckEntries(s.codec, reflect.TypeFor[V]())
	}
	if err == nil {
		m := s.openMap(mapKey{name, reflect.TypeFor[V]()}, func() openMap {
			t := newTable[V](s.codec, &s.view)
			return &Map[V]{space: s, name: name, table: t, object: &object{contents: t, kind: data.Map, name: name}, changes: map[string]chan struct{}{}}
		}).(*Map[V])
		err = s.open(ctx, m.object)
		s.mu.Lock()
		defer s.mu.Unlock()
		m.object.openers--
		if err == nil {
			return m, nil
		}
		if !m.object.shown && m.object.openers == 0 {
			s.stop(m.object, err)
		}
	}
	return nil, fmt.Errorf("open map %q: %w", name, err)
}

// openMap finds or makes a map. The caller opens its object, and then takes itself off the openers.
func (s *Space) openMap(k mapKey, fresh func() openMap) openMap {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.maps[k]
	if m == nil {
		m = fresh()
		s.maps[k] = m
	}
	m.base().openers++
	return m
}

func (m *Map[V]) fail(verb, key string, err error) error {
	return fmt.Errorf("%s %q in map %q: %w", verb, key, m.name, err)
}

// Peek returns the value of a key in the program's own copy. It never waits, and is about as fast as reading a Go map.
// The copy includes all updates of this program that have ended. Updates of other programs arrive a moment later, and
// not at all while the connection is lost. After that, the copies of several maps are renewed one after the other: use
// [Space.Transact] to read them at one moment. If there is no such key, the error is [ErrNotFound].
func (m *Map[V]) Peek(key string) (V, error) { return m.table.peek(key) }

// Get returns the value of a key. It includes all updates, of any program, that ended before the call began. If there
// is no such key, the error matches [ErrNotFound].
func (m *Map[V]) Get(ctx context.Context, key string) (V, error) {
	err := m.space.latest(ctx, m.object)
	if err == nil {
		var v V
		if v, err = m.table.peek(key); err == nil {
			return v, nil
		}
	}
	var zero V
	return zero, m.fail("get", key, err)
}

// All returns a consistent snapshot of all entries. Like Get, it includes all updates that ended before the call began.
// If some values are not of type V, All returns the others and an error.
func (m *Map[V]) All(ctx context.Context) (map[string]V, error) {
	if err := m.space.latest(ctx, m.object); err != nil {
		return nil, fmt.Errorf("read map %q: %w", m.name, err)
	}
	return m.PeekAll()
}

// PeekAll returns a consistent snapshot of all entries in the program's own copy. It never waits. If some values are
// not of type V, PeekAll returns the others and an error.
func (m *Map[V]) PeekAll() (map[string]V, error) {
	entries := m.table.all()
	out := make(map[string]V, len(entries))
	var failed error
	for _, c := range entries {
		v, err := m.table.get(c.entry)
		if err == nil {
			out[c.key] = v
		} else if failed == nil {
			failed = m.fail("get", c.key, err)
		}
	}
	return out, failed
}

// put returns the operation that sets a key. A version makes it conditional.
func (m *Map[V]) put(v verb, key string, value V) *operation {
	b, err := m.encode(v, key, value)
	return &operation{call: call{object: m.object, err: err}, verb: v, name: m.name, key: key, value: b}
}

// encode returns the value for an operation that sets a key.
func (m *Map[V]) encode(v verb, key string, value V) ([]byte, error) {
	b, err := m.space.codec.Marshal(value)
	if err == nil {
		err = checkSize(key, b)
	}
	if err != nil {
		return nil, (&operation{verb: v, name: m.name, key: key}).wrap(err)
	}
	return b, nil
}

func checkSize(key string, value []byte) error {
	if key == "" || !utf8.ValidString(key) {
		return fmt.Errorf("the key %q is empty or not valid UTF-8", key)
	}
	if len(key) > data.MaxKey {
		return fmt.Errorf("the key has %d bytes; use at most %d", len(key), data.MaxKey)
	}
	if len(value) > data.MaxValue {
		return fmt.Errorf("the encoded value has %d bytes; use at most %d", len(value), data.MaxValue)
	}
	return nil
}

// Put sets the value of a key. To change a value that depends on the old one, use Update.
func (m *Map[V]) Put(ctx context.Context, key string, value V) error {
	return m.space.do(ctx, m.put(put, key, value))
}

// PutAsync is like Put, but does not wait for the answer. [Space.Flush] waits for it. An error means that the update
// was not accepted. Updates of one goroutine keep their order.
func (m *Map[V]) PutAsync(ctx context.Context, key string, value V) error {
	return m.space.beginAsync(ctx, m.put(put, key, value))
}

func (m *Map[V]) remove(key string) *operation {
	op := &operation{call: call{object: m.object}, verb: remove, name: m.name, key: key}
	op.err = op.wrap(checkSize(key, nil))
	return op
}

// Delete removes a key. Deleting a missing key is not an error.
func (m *Map[V]) Delete(ctx context.Context, key string) error {
	return m.space.do(ctx, m.remove(key))
}

// DeleteAsync is like Delete, but does not wait for the answer. See PutAsync.
func (m *Map[V]) DeleteAsync(ctx context.Context, key string) error {
	return m.space.beginAsync(ctx, m.remove(key))
}

// Update replaces the value of a key with the result of change, and returns it. change gets the present value, or the
// zero value if there is no such key. The change is atomic: no other update of the key happens in between.
//
// If another program changes the key at the same moment, change runs again with the new value. So change must have no
// effect except its result. If change returns an error, Update returns it, and the key stays as it is. To change
// several keys together, use [Space.Transact].
func (m *Map[V]) Update(ctx context.Context, key string, change func(V) (V, error)) (V, error) {
	return m.update(ctx, key, change, m.space.now())
}

// update is Update for a caller that has waited since a tick.
func (m *Map[V]) update(ctx context.Context, key string, change func(V) (V, error), since int) (V, error) {
	var zero V
	// Updates of one program would only fail each other's condition.
	if err := m.take(ctx, key); err != nil {
		return zero, m.fail("update", key, err)
	}
	defer m.release(key)
	for {
		old, version, err := m.table.current(key)
		var value V
		if err == nil {
			begin := m.space.now()
			value, err = change(old)
			since += m.space.now() - begin // change may take long
		}
		if err != nil {
			// change has decided from the program's own copy. That counts only if the copy is up to date.
			if late := m.space.read(ctx, &call{object: m.object, since: since}); late != nil {
				return zero, m.fail("update", key, late)
			}
			if _, now, _ := m.table.current(key); now != version {
				continue
			}
			return zero, m.fail("update", key, err)
		}
		op := m.put(swap, key, value)
		op.version, op.since = version, since
		if err := m.space.do(ctx, op); err != nil {
			return zero, err
		}
		if op.answer.outcome == data.Done {
			return value, nil
		}
		// The copy includes the other program's change by now.
	}
}

// take waits until no other Update of this program works on a key.
func (m *Map[V]) take(ctx context.Context, key string) error {
	for {
		m.mu.Lock()
		other := m.changes[key]
		if other == nil {
			m.changes[key] = make(chan struct{})
			m.mu.Unlock()
			return nil
		}
		m.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (m *Map[V]) release(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.changes[key])
	delete(m.changes, key)
}

// UpdateAsync is like Update, but returns before change has run. change runs in another goroutine. [Space.Flush] waits
// for the update, and returns its error. Updates of the same key can take effect in any order.
func (m *Map[V]) UpdateAsync(ctx context.Context, key string, change func(V) (V, error)) error {
	if change == nil {
		return m.fail("update", key, errors.New("change is nil"))
	}
	s := m.space
	if err := s.admit(ctx, m.object); err != nil {
		return m.fail("update", key, err)
	}
	defer s.mu.Unlock()
	b, since := s.batch, s.tick
	go func() {
		_, err := m.update(context.Background(), key, change, since)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endAsync(b, err)
	}()
	return nil
}
