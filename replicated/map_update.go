// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// Updates that wait for the same key form a chain, so that they share a commit. An Update sends its swap, and passes
// its turn and its value to the next one. That one sends a chained swap, which the daemons apply only if the previous
// swap has written the present entry. So after one swap has failed, the rest of the chain fails too.
//
// A chain admits only the calls that were waiting before its first swap was sent, and its last call keeps the turn
// until the answer. That has two reasons:
//
//   - Other programs can change the key between two chains. An endless chain would fail all their conditions.
//   - Each swap takes effect after all calls of its chain have begun. So the error of a function is linearizable once
//     the swap before it has taken effect.

// maxChainBytes bounds the swaps that have a successor in one chain, and with them the work that a conflict wastes. At
// the bound, the next call waits for the answers, and begins another chain.
const maxChainBytes = 64 << 10

// An updater identifies an Update that waits for its turn.
type updater struct {
	object *object // of its map
	ticket uint64  // rises with each wait in that map
}

// A chain has the limits for further swaps.
type chain struct {
	last  updater // the newest call that may join
	bytes int     // of its swaps so far
}

func (c *chain) admits(u updater) bool { return u.object == c.last.object && u.ticket <= c.last.ticket }

// A pendingSwap is a swap that was sent, and on whose value the next Update builds.
type pendingSwap struct {
	op    *operation
	chain chain
	value []byte
	isOwn bool // see entry.isOwn

	ended  chan struct{} // closed when its caller has stopped waiting
	isDone bool          // it is known to have taken effect; final after ended
}

// isUnderWay reports whether there is a swap, and its caller still waits. Otherwise the copy is the better base.
func (p *pendingSwap) isUnderWay() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// await waits for the swap, and returns nil if it has taken effect. errConflict means that it may not have.
func (p *pendingSwap) await(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-p.ended:
	}
	switch {
	case p.isUnderWay():
		return ctx.Err()
	case !p.isDone:
		return errConflict
	}
	return nil
}

// An updateCall is a call of Update.
type updateCall[V any] struct {
	m      *Map[V]
	key    string
	change func(V) (V, error)
	since  int // tick from which on it waits

	ticket      uint64
	shared, own *turn        // among all calls of the space, and among the Updates of the map; nil: it has no turn
	after       *pendingSwap // the base of the present attempt; nil: that is the copy
}

// update is Update for a caller that has waited since a tick.
func (m *Map[V]) update(ctx context.Context, key string, change func(V) (V, error), since int) (V, error) {
	u := updateCall[V]{m: m, key: key, change: change, since: since}
	defer u.endTurn()
	var zero V
	for {
		if u.own == nil {
			if err := u.takeTurn(ctx); err != nil {
				return zero, u.fail(err)
			}
		}
		value, again, err := u.attempt(ctx)
		switch {
		case again:
			u.after = nil
		case err != nil:
			return zero, err
		default:
			return value, nil
		}
	}
}

func (u *updateCall[V]) fail(err error) error { return u.m.fail("update", u.key, err) }

// takeTurn waits for the turn of an Update: first among all calls of the space, then among the Updates of the map.
func (u *updateCall[V]) takeTurn(ctx context.Context) (err error) {
	m := u.m
	u.ticket = m.tickets.Add(1)
	me, w := updater{m.object, u.ticket}, want{place{m.name, u.key}, true}
	u.shared, err = m.space.turns.take(ctx, me, w)
	if err != nil {
		return err
	}
	after := u.shared.after
	u.own = m.updates.try(w)
	if u.own == nil { // an earlier Update has outlasted its turn; transactions need not wait for it
		u.shared.end()
		u.own, err = m.updates.take(ctx, me, w)
		if err != nil {
			return err
		}
		after = u.own.after
	}
	if after.isUnderWay() {
		u.after = after
	}
	return nil
}

func (u *updateCall[V]) endTurn() {
	u.own.end()
	u.shared.end()
	u.own, u.shared = nil, nil
}

// passTurn ends the turn if the next call can build on a swap, and reports whether it has.
func (u *updateCall[V]) passTurn(p *pendingSwap) bool {
	isTaken := u.own.offer(p) || u.shared.offer(p)
	if isTaken {
		u.endTurn()
	}
	return isTaken
}

// attempt runs the function once, and sends its result. With again, the attempt has had no effect, and its value and
// its error do not count.
func (u *updateCall[V]) attempt(ctx context.Context) (value V, again bool, err error) {
	m := u.m
	old, e, err := u.current()
	var base []byte
	if err == nil {
		base = m.table.base(e, old) // before change can modify old
		begin := m.space.now()
		value, err = u.run(ctx, old)
		u.since += m.space.now() - begin // change may take long
	}
	var op *operation
	if err == nil {
		op, err = u.swap(e, base, value)
	}
	if err != nil {
		late := u.confirm(ctx, e)
		return value, errors.Is(late, errConflict), u.fail(cmp.Or(late, err))
	}
	if !e.isPermanent() {
		if err := m.keepEnd(ctx, op); err != nil {
			return value, errors.Is(err, errConflict), u.fail(err)
		}
	}
	again, err = u.commit(ctx, op, bytes.Equal(base, e.encoded))
	return value, again, err
}

// current returns the value and the entry that an attempt changes.
func (u *updateCall[V]) current() (V, *entry[V], error) {
	if u.after == nil {
		return u.m.table.current(u.key)
	}
	e := &entry[V]{encoded: u.after.value, permanent: true}
	e.isOwn.Store(u.after.isOwn)
	v, err := u.m.table.decode(e.encoded)
	return v, e, err
}

// run calls the function. Its panic continues only if its argument has taken effect. Otherwise run returns the error
// of confirm, which then repeats it.
func (u *updateCall[V]) run(ctx context.Context, old V) (value V, err error) {
	hasReturned := false
	defer func() {
		if hasReturned || u.after == nil {
			return
		}
		if err = u.after.await(ctx); err != nil {
			_ = recover()
		}
	}()
	value, err = u.change(old)
	hasReturned = true
	return value, err
}

// swap returns the operation that gives an entry the changes from base to value.
func (u *updateCall[V]) swap(e *entry[V], base []byte, value V) (op *operation, err error) {
	op = u.m.put(swap, u.key, value)
	if op.err != nil {
		return nil, errors.Unwrap(op.err) // the caller names the update
	}
	op.version, op.since = e.version, u.since
	if u.after != nil {
		op.after = u.after.op
	}
	op.value, err = statecodec.Merge[V](u.m.space.codec, e.encoded, base, op.value)
	if err != nil {
		return nil, err
	}
	return op, checkSize(u.key, op.value)
}

// confirm returns nil if the key has had an entry during this call, so that an error about its value counts.
// errConflict means that it may not have.
func (u *updateCall[V]) confirm(ctx context.Context, e *entry[V]) error {
	if u.after != nil {
		u.passTurn(u.after) // the next call builds on the same value
		return u.after.await(ctx)
	}
	m := u.m
	err := m.space.readKeys(ctx, &call{object: m.object, since: u.since}, m.space.sample(m.object, u.key))
	if err != nil {
		return err
	}
	if _, now, _ := m.table.current(u.key); now.version != e.version {
		return errConflict
	}
	return nil
}

// commit sends an operation, lets the next call follow it, and waits for the answer. isOwn says that its value has no
// merged parts. After a conflict, the copy includes the other program's change.
func (u *updateCall[V]) commit(ctx context.Context, op *operation, isOwn bool) (again bool, err error) {
	s := u.m.space
	p := u.pending(op, isOwn)
	if err := s.begin(ctx, op); err != nil {
		return false, op.wrap(err)
	}
	isFollowed := p != nil && s.canFollow(op) && u.passTurn(p)
	err = s.wait(ctx, &op.call, func(err error) { s.giveUp(op, err) })
	isDone := err == nil && op.answer.outcome == update.Done
	if isFollowed {
		p.isDone = isDone
		close(p.ended)
	}
	switch {
	case isDone:
		if isOwn {
			u.m.table.markOwn(u.key, op.answer.version)
		}
		if !isFollowed {
			s.recycle(op)
		}
		return false, nil
	case err == nil:
		return true, nil
	case u.after != nil && !errors.Is(err, ErrUnknown) && s.isAnswered(op):
		// The daemons can refuse a value, for example for its size, before they check the condition.
		return u.after.await(ctx) != nil, err
	}
	return false, err
}

// pending describes an operation for the next call; nil: the chain ends with it. The operation must not be sent yet.
func (u *updateCall[V]) pending(op *operation, isOwn bool) *pendingSwap {
	c := chain{last: updater{u.m.object, u.m.tickets.Load()}}
	if u.after != nil {
		c = u.after.chain
	}
	c.bytes += op.size()
	if op.verb != swap || c.bytes > maxChainBytes || (u.after == nil && c.last.ticket == u.ticket) {
		return nil
	}
	// op.value can be the caller's own memory.
	return &pendingSwap{op: op, chain: c, value: bytes.Clone(op.value), isOwn: isOwn, ended: make(chan struct{})}
}

// canFollow reports whether a chained swap can name an operation. One that waits in the space has no number yet.
func (s *Space) canFollow(op *operation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.chains && op.number != 0
}

// isAnswered reports whether the daemons have answered an operation.
func (s *Space) isAnswered(op *operation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return op.answered
}

// keepEnd turns a swap into a transaction if the entry has an end to keep.
func (m *Map[V]) keepEnd(ctx context.Context, op *operation) error {
	w := update.Write{Do: update.WritePut, Kind: update.Map, Object: m.name, Key: op.key, Value: op.value}
	err := m.space.keepEnd(ctx, m.object, &w, op.version, op.since)
	if err != nil || w.Do == update.WritePut {
		return err
	}
	op.verb, op.value = transact, nil
	op.writes = []update.Write{w}
	op.recreates = w.Do == update.WriteEphemeral
	op.checks = []update.Check{{Kind: update.Map, Object: m.name, Key: op.key, Version: op.version}}
	if w.Do == update.WriteExpiring {
		op.checks = markKept(op.checks, &w)
	}
	return nil
}
