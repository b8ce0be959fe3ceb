// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"evensong/internal/proto/update"
)

// transact makes all writes if all checks hold, and otherwise none. It returns the version of the written keys. By
// then, the open copies include them.
func (s *Space) transact(
	ctx context.Context, checks []update.Check, writes []update.Write,
) (version uint64, err error) {
	return s.try(ctx, &operation{verb: transact, inner: true, checks: checks, writes: writes})
}

// try does a transaction.
func (s *Space) try(ctx context.Context, op *operation) (version uint64, err error) {
	checks, writes := op.checks, op.writes
	op.touches = op.firstTouch[:0]
	for i := range checks {
		op.touch(checks[i].Object)
	}
	for i := range writes {
		op.touch(writes[i].Object)
	}
	switch {
	case len(checks) > update.MaxChecks:
		return 0, op.wrap(fmt.Errorf("it reads %d keys; use at most %d", len(checks), update.MaxChecks))
	case len(writes) > update.MaxWrites:
		return 0, op.wrap(fmt.Errorf("it writes %d keys; use at most %d", len(writes), update.MaxWrites))
	case op.size() > update.MaxUpdate/2: // then count exactly
		if n := len(op.encode(nil, 0, 0, s.name)); n > update.MaxUpdate {
			return 0, op.wrap(fmt.Errorf("it has %d bytes; use at most %d", n, update.MaxUpdate))
		}
	}
	if err := s.do(ctx, op); err != nil {
		return 0, err
	}
	if op.answer.outcome == update.Conflict {
		return op.answer.version, errConflict
	}
	return op.answer.version, nil
}

// touch notes that the copy of an object must include the result.
func (c *call) touch(name string) {
	if !slices.Contains(c.touches, name) {
		c.touches = append(c.touches, name)
	}
}

// Transact changes entries of several maps, and counters, atomically: all programs see all of the changes or none. f
// reads and writes through [Map.In] and [Counter.In]:
//
//	err := s.Transact(ctx, func(tx *replicated.Tx) error {
//		accounts := accounts.In(tx)
//		ada, err := accounts.Get("ada")
//		if err != nil {
//			return err
//		}
//		ben, err := accounts.Get("ben")
//		if err != nil {
//			return err
//		}
//		accounts.Put("ada", ada-30)
//		accounts.Put("ben", ben+30)
//		return nil
//	})
//
// All values that f reads are of one moment. If another program changes one of them before the transaction has taken
// effect, f runs again with the new values. So f must have no effect except through tx. If f reads a key and also
// changes it with [Map.Put], Transact repeats f until ctx ends.
//
// If f returns an error, Transact returns it, and nothing changes. If f writes nothing, Transact reads several maps at
// one moment, which includes all updates that ended before the call began.
//
// A transaction can read 1,000 entries and write 1,000, with 10 MiB together. It waits for the daemons once, when f has
// returned. Calls of one program that change the same entry take turns, in the order in which they asked.
func (s *Space) Transact(ctx context.Context, f func(tx *Tx) error) error {
	var tx *Tx
	defer func() { tx.turn.end() }()
	var held *turn
	for since := s.now(); ; {
		tx = &Tx{space: s, turn: held}
		begin := s.now()
		err := f(tx)
		since += s.now() - begin // f may take long
		tx.since, tx.ended = since, true
		if err = tx.end(ctx, err); !errors.Is(err, errConflict) {
			return err
		}
		if held, err = tx.awaitTurn(ctx); err != nil {
			return tx.wrap(err)
		}
	}
}

// Tx is a transaction under way. Pass it to [Map.In] and [Counter.In]. Only the function that [Space.Transact] calls
// can use it, in its own goroutine.
type Tx struct {
	space         *Space
	reads         map[place]read
	since         int        // tick from which on it waits
	shows         uint64     // of the view, when the reads were valid
	op            *operation // has the memory for the writes; nil: there are none
	writes        []update.Write
	written       map[place]int    // index in writes; nil: there are few
	deleted       map[place]bool   // a later put replaces the entry, although it was read
	readBack      map[place][]byte // the function has read its own write, with this value
	hasEphemerals bool             // some writes are ephemeral

	turn   *turn // among the calls of the program; nil: it has none
	stale  bool  // the reads are not of one moment: f has to run again
	behind bool  // because a copy is old
	err    error // why it cannot take effect
	ended  bool

	fromRead bool // err follows from a value that was read, so it counts only if that is up to date
}

// place identifies an entry in a space. The key of a counter is empty.
type place struct{ object, key string }

// read is the version of an entry that a transaction has read; zero: there was none.
type read struct {
	object  *object
	version uint64
	entry   storedEntry
}

func (tx *Tx) wrap(err error) error { return fmt.Errorf("transaction: %w", err) }

// fail makes the transaction end without effect.
func (tx *Tx) fail(err error) { tx.err = cmp.Or(tx.err, err) }

// note notes a read. It reports whether all reads are of one moment. The caller holds the space and the view.
func (tx *Tx) note(key string, r read) bool {
	if v := &tx.space.view; tx.shows != v.shows && !tx.stale {
		tx.stale, tx.shows = !tx.isCurrent(), v.shows
	}
	if r.object.state != following {
		tx.stale, tx.behind = true, true
	}
	if tx.reads == nil {
		tx.reads = map[place]read{}
	}
	tx.reads[place{r.object.name, key}] = r
	return !tx.stale
}

// isCurrent reports whether the copies still have the versions that were read. The caller holds the space and the view.
func (tx *Tx) isCurrent() bool {
	for p, r := range tx.reads {
		if r.object.state != following || r.object.contents.(atomicContents).version(p.key) != r.version {
			return false
		}
	}
	return true
}

// fewWrites is how many writes are searched without a map.
const fewWrites = 16

// find returns the write of an entry; nil: there is none.
func (tx *Tx) find(object, key string) *update.Write {
	if tx.written != nil {
		if i, ok := tx.written[place{object, key}]; ok {
			return &tx.writes[i]
		}
		return nil
	}
	for i := range tx.writes {
		if w := &tx.writes[i]; w.Key == key && w.Object == object {
			return w
		}
	}
	return nil
}

// write adds a write, or replaces the earlier write of the same entry.
func (tx *Tx) write(w update.Write) {
	tx.use()
	tx.hasEphemerals = tx.hasEphemerals || w.Do == update.WriteEphemeral
	if old := tx.find(w.Object, w.Key); old != nil {
		w.Delta += old.Delta
		*old = w
		return
	}
	switch n := len(tx.writes); {
	case n == 0:
		tx.op = tx.space.newOperation()
		tx.writes = slices.Grow(tx.op.writes, fewWrites/2)
	case n == fewWrites:
		tx.written = map[place]int{}
		for i := range tx.writes {
			tx.written[place{tx.writes[i].Object, tx.writes[i].Key}] = i
		}
	}
	if tx.written != nil {
		tx.written[place{w.Object, w.Key}] = len(tx.writes)
	}
	tx.writes = append(tx.writes, w)
}

// use panics if the function has returned, because a write would be lost.
func (tx *Tx) use() {
	if tx.ended {
		panic("replicated: a transaction was used after its function returned")
	}
}

// end ends a run of the function, which has returned err. errConflict means that it has to run again.
func (tx *Tx) end(ctx context.Context, err error) error {
	switch {
	case tx.behind:
		if err := tx.refresh(ctx); err != nil {
			return err
		}
		return errConflict
	case tx.stale:
		return errConflict
	case tx.fromRead:
		err = tx.err
	case tx.err != nil:
		return tx.err
	case err == nil && len(tx.writes) > 0:
		return tx.commit(ctx)
	case len(tx.reads) == 0:
		return err
	}
	// The function has decided from its own copies. That counts only if they are up to date.
	if err := tx.refresh(ctx); err != nil {
		return err
	}
	tx.space.mu.Lock()
	defer tx.space.mu.Unlock()
	tx.space.view.RLock()
	defer tx.space.view.RUnlock()
	if !tx.isCurrent() {
		return errConflict
	}
	return err
}

// refresh waits until the copies that were read are as new as this call.
func (tx *Tx) refresh(ctx context.Context) error {
	if tx.isLatest() {
		return nil
	}
	c := &call{since: tx.since}
	samples := make([]sample, 0, len(tx.reads))
	for p, r := range tx.reads {
		c.touch(p.object)
		samples = append(samples, tx.space.sample(r.object, p.key))
	}
	err := tx.space.readKeys(ctx, c, samples...)
	if err != nil {
		return tx.wrap(err)
	}
	return nil
}

// isLatest reports whether the shared page shows that all keys that were read are as new as this call.
func (tx *Tx) isLatest() bool {
	for p, r := range tx.reads {
		if !tx.space.isLatest(r.object, p.key) {
			return false
		}
	}
	return true
}

// commit sends the transaction, unless other calls of this program are about to change an entry that it has read. A
// run that has waited for its turn does not wait again, whichever entries it has read.
func (tx *Tx) commit(ctx context.Context) error {
	s := tx.space
	if tx.turn != nil {
		tx.turn.endReads() // later writers of this program come after the transaction
	} else if len(tx.reads) > 0 {
		tx.turn = s.turns.try(tx.wants()...)
		if tx.turn == nil {
			return errConflict
		}
	}
	op := tx.op
	op.checks = slices.Grow(op.checks, len(tx.reads))
	for p, r := range tx.reads {
		op.checks = append(op.checks, update.Check{Kind: r.object.kind, Object: p.object, Key: p.key, Version: r.version})
	}
	if err := tx.keepEnds(ctx); err != nil {
		return err
	}
	op.since, op.verb = tx.since, transact
	op.writes, op.recreates = tx.writes, tx.hasEphemerals
	_, err := s.try(ctx, op)
	s.recycle(op) // only after success, which ends the transaction
	return err
}

// keepEnds lets the puts of entries that were read keep the ends of these entries.
func (tx *Tx) keepEnds(ctx context.Context) error {
	for i := range tx.writes {
		w := &tx.writes[i]
		p := place{w.Object, w.Key}
		r, wasRead := tx.reads[p]
		if !wasRead || w.Do != update.WritePut || r.entry.isPermanent() || tx.deleted[p] {
			continue
		}
		if err := tx.space.keepEnd(ctx, r.object, w, r.version, tx.since); err != nil {
			return tx.wrap(fmt.Errorf("update %q in map %q: %w", w.Key, w.Object, err))
		}
		tx.hasEphemerals = tx.hasEphemerals || w.Do == update.WriteEphemeral
		if w.Do == update.WriteExpiring {
			tx.op.checks = markKept(tx.op.checks, w)
		}
	}
	return nil
}

// wants returns the entries that the run has read.
func (tx *Tx) wants() []want {
	wants := make([]want, 0, len(tx.reads))
	for p := range tx.reads {
		wants = append(wants, want{p, tx.find(p.object, p.key) != nil})
	}
	return wants
}

// awaitTurn returns the turn for the next run, which will probably use the same entries as this one.
func (tx *Tx) awaitTurn(ctx context.Context) (*turn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	wants := tx.wants()
	if tx.turn.covers(wants) {
		return tx.turn, nil
	}
	tx.turn.end()
	return tx.space.turns.take(ctx, updater{}, wants...)
}

// TxMap reads and writes a map in a transaction. [Map.In] returns it.
type TxMap[V any] struct {
	tx *Tx
	m  *Map[V]
}

// In returns the map for use in a transaction. See [Space.Transact].
func (m *Map[V]) In(tx *Tx) TxMap[V] {
	if tx.space != m.space {
		tx.fail(tx.wrap(fmt.Errorf("map %q belongs to another space", m.name)))
	} else if m.closed.Load() {
		tx.fail(tx.wrap(fmt.Errorf("map %q: %w", m.name, errMapClosed)))
	}
	return TxMap[V]{tx, m}
}

// Get returns the value of a key, with the earlier writes of the transaction. If there is no such key, the error
// matches [ErrNotFound]. After any other error the function should return: it runs again, or the transaction ends
// without effect, whatever the function returns.
func (t TxMap[V]) Get(key string) (V, error) {
	v, err := t.get(key)
	if err != nil {
		err = t.m.fail("get", key, err)
		if !errors.Is(err, ErrNotFound) && !errors.Is(err, errConflict) {
			t.tx.fail(err)
		}
	}
	return v, err
}

func (t TxMap[V]) get(key string) (v V, err error) {
	t.tx.use()
	if t.tx.err != nil {
		return v, t.tx.err
	}
	err = checkInside(t.m.object.prefix, key)
	if err != nil {
		return v, err
	}
	if w := t.tx.find(t.m.name, key); w != nil {
		if w.Do != update.WriteDelete {
			if t.tx.readBack == nil {
				t.tx.readBack = map[place][]byte{}
			}
			t.tx.readBack[place{t.m.name, key}] = w.Value
			return t.m.table.decode(w.Value)
		}
		return v, ErrNotFound
	}
	s, o := t.m.space, t.m.object
	s.mu.Lock()
	if err := s.checkOpen(o); err != nil {
		s.mu.Unlock()
		return v, err
	}
	s.view.RLock()
	slot, e := t.m.table.find(key)
	current := t.tx.note(key, read{o, e.version, e})
	s.view.RUnlock()
	s.mu.Unlock()
	switch {
	case !current:
		return v, errConflict
	case slot == nil:
		return v, ErrNotFound
	}
	return t.m.table.read(key, e)
}

// Put sets the value of a key. If the value cannot be stored, the transaction has no effect, and Transact returns the
// error.
//
// If the transaction has read the key, Put is an update: like [Map.Update], it keeps the entry's time to live or owner,
// and the stored fields that V lacks. Any other Put, and one after Delete, replaces the whole entry. So use a map of
// json.RawMessage to move a value with all its fields to another key.
func (t TxMap[V]) Put(key string, value V) { t.put(update.Write{Do: update.WritePut, Key: key}, value) }

// put completes a write with its map and its value, and adds it.
func (t TxMap[V]) put(w update.Write, value V) {
	key := w.Key
	b, err := t.m.encode(put, key, value)
	if err != nil {
		t.tx.fail(err)
		return
	}
	p := place{t.m.name, key}
	r, wasRead := t.tx.reads[p]
	own, wasReadBack := t.tx.readBack[p]
	isUpdate := wasReadBack || (wasRead && !t.tx.deleted[p])
	earlier := t.tx.find(p.object, key)
	if earlier != nil && earlier.Do != update.WriteDelete && w.Do == update.WritePut && isUpdate {
		w.Do, w.TTL = earlier.Do, earlier.TTL
	}
	if wasReadBack {
		r.entry = &entry[V]{encoded: own}
	}
	if wasReadBack || (isUpdate && r.version != 0) {
		b, err = t.m.table.merge(r.entry, b)
		if err == nil {
			err = checkSize(key, b)
		}
		if err != nil {
			t.tx.fromRead = t.tx.fromRead || t.tx.err == nil
			t.tx.fail(t.m.fail("update", key, err))
			return
		}
	}
	w.Kind = update.Map
	w.Object = t.m.name
	w.Value = b
	t.tx.write(w)
}

// Delete removes a key. Deleting a missing key is not an error.
func (t TxMap[V]) Delete(key string) {
	if err := t.m.remove(key).err; err != nil {
		t.tx.fail(err)
		return
	}
	p := place{t.m.name, key}
	delete(t.tx.readBack, p)
	if _, wasRead := t.tx.reads[p]; wasRead {
		if t.tx.deleted == nil {
			t.tx.deleted = map[place]bool{}
		}
		t.tx.deleted[p] = true
	}
	t.tx.write(update.Write{Do: update.WriteDelete, Kind: update.Map, Object: t.m.name, Key: key})
}

// TxCounter adds to a counter in a transaction. [Counter.In] returns it. A transaction cannot read a counter. If it
// must decide by a number, keep that in a map.
type TxCounter struct {
	tx *Tx
	c  *Counter
}

// In returns the counter for use in a transaction. See [Space.Transact].
func (c *Counter) In(tx *Tx) TxCounter {
	if tx.space != c.space {
		tx.fail(tx.wrap(fmt.Errorf("counter %q belongs to another space", c.name)))
	} else if err := c.check(); err != nil {
		tx.fail(tx.wrap(fmt.Errorf("counter %q: %w", c.name, err)))
	}
	return TxCounter{tx, c}
}

// Add adds delta, which may be negative, when the transaction takes effect.
func (t TxCounter) Add(delta int64) {
	t.tx.write(update.Write{Do: update.WriteAdd, Kind: update.Counter, Object: t.c.name, Delta: delta})
}
