// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/proto/update"
)

// maxQueued is how many bytes of operations a copy may be behind, or twice its longest log if that is more.
var maxQueued = 128 << 20

// A machineCopy keeps a copy of a state machine up to date. It is the contents of the log's object. The goroutine that
// reads from the daemon queues the entries. Another one applies them, because Apply can take long.
type machineCopy struct {
	space  *Space
	object *object
	name   string // of the object

	queue

	mu     sync.RWMutex // readers of the state machine hold it; run alone changes the state
	replay *replay
	born   atomic.Uint64 // of replay, for callers that must not wait for Apply

	callsMu sync.Mutex
	last    uint64                 // number of the last operation of this program
	calls   map[uint64]chan result // of entries under way, by their first number
	spare   sync.Pool              // empty channels for calls
	sender  []byte                 // replay.self
	batcher batcher

	moved atomic.Pointer[chan struct{}] // closed when the copy has applied entries; nil: no caller waits

	refusal    atomic.Pointer[error] // object.refusal, for callers without the lock of the space
	endSession func()                // nil: the copy needs no session, because it is suspended. Only run uses it

	opening chan struct{} // has an element while a caller of OpenMachine works
	halted  chan struct{} // closed when the copy has stopped, and Apply has returned

	opened        atomic.Bool // OpenMachine has returned the copy, so it must outlast outages
	storing       atomic.Bool // this program claims or writes a snapshot
	hasClaimed    atomic.Bool // at any time
	announcing    atomic.Bool // this program writes its ephemeral entry
	announced     bool        // once. Only run uses it
	snapshotError atomic.Pointer[failedSnapshot]
	tooSmall      atomic.Pointer[budget] // the last snapshot did not fit into it; nil: that is not the problem
	notedBase     uint64                 // see noteBase
	reported      map[problemKind]bool   // this copy's problems. The lock of the space guards it

	triedLog   atomic.Int64  // see shortenLog
	longestLog atomic.Int64  // of replay, for the goroutine that queues entries
	watching   sync.Once     // starts watchBudget
	grown      chan struct{} // wakes it
	measuredAt int           // size of snapshot and log at the last wake-up. Only run uses it
	departures atomic.Int32  // see abandon
}

// show implements contents.
func (f *machineCopy) show() {
	f.queue.show()
	most := max(maxQueued, 2*int(f.longestLog.Load()))
	f.lock.Lock()
	slow := f.bytes-f.copied > most
	f.lock.Unlock()
	if slow {
		f.fail(fmt.Errorf("%w: Apply is %d MiB of operations behind", ErrSlow, most>>20))
	}
}

// fail stops the copy. Peek still reads it.
func (f *machineCopy) fail(err error) {
	if isFault(err) {
		f.report(problemStopped, err) // first, because the program may exit as soon as it sees the stop
	}
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	f.space.stop(f.object, err)
}

// run applies the entries until the object ends.
func (f *machineCopy) run() {
	defer f.abandon()
	f.endSession = f.space.keepSession()
	defer f.releaseSession()
	for {
		entries := f.take()
		if entries == nil {
			f.leave(f.why())
			return
		}
		for i := range entries {
			if entries[i].reached != nil {
				entries[i].reached()
				continue
			}
			if err := f.advance(&entries[i]); err != nil {
				f.leave(err)
				return
			}
			if err := f.why(); err != nil {
				f.leave(err)
				return
			}
		}
		f.move()
		f.maintainEntry()
		f.noteGrowth()
	}
}

// abandon discards the state at its second call: when run has ended, and OpenMachine has failed for all callers.
// Otherwise the state stays for Peek.
func (f *machineCopy) abandon() {
	if f.departures.Add(1) == 2 {
		f.replay.states.current.release()
	}
}

// maintainEntry keeps the program's entry up to date. A suspended copy has none, so that other programs do not wait for
// it.
func (f *machineCopy) maintainEntry() {
	if f.unusable() != nil {
		if f.releaseSession() {
			f.spawn(func() { f.space.insist(nil, []update.Write{f.removeEntry()}) })
		}
		return
	}
	if f.endSession == nil {
		f.endSession = f.space.keepSession()
	}
	f.mu.RLock()
	entry, here := f.replay.members[f.replay.self]
	isCurrent := here && entry == f.replay.own()
	f.mu.RUnlock()
	f.announced = f.announced || here
	if f.announced && !isCurrent && f.announcing.CompareAndSwap(false, true) {
		f.spawn(f.announceAgain)
	}
}

// releaseSession lets the session end, and reports whether the copy was keeping it.
func (f *machineCopy) releaseSession() bool {
	end := f.endSession
	f.endSession = nil
	if end != nil {
		end()
	}
	return end != nil
}

// announceAgain renews the program's entry: after its session or its right was lost, or after an upgrade.
func (f *machineCopy) announceAgain() {
	err := f.announce(f.space.ctx, f.same())
	if errors.Is(err, client.ErrAuth) {
		f.awaitRetry()
	}
	f.announcing.Store(false)
	isTransient := errors.Is(err, client.ErrAuth) || errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown)
	if err == nil || isTransient {
		f.pass() // so that run looks at the entry again
	}
}

// rlock locks the state for reading, unless ctx or the copy ends first. Apply can take long, and can be the caller.
func (f *machineCopy) rlock(ctx context.Context) (err error) {
	if f.mu.TryRLock() {
		return nil
	}
	locked, gone := make(chan struct{}), make(chan struct{})
	go func() {
		f.mu.RLock()
		select {
		case locked <- struct{}{}:
		case <-gone:
			f.mu.RUnlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-f.ended:
		err = f.why()
	case <-ctx.Done():
		err = ctx.Err()
	}
	close(gone)
	return err
}

// move wakes the callers of moves.
func (f *machineCopy) move() {
	if c := f.moved.Swap(nil); c != nil {
		close(*c)
	}
}

// moves returns a channel that closes when the copy has applied further entries, or an attempt at a snapshot has ended.
func (f *machineCopy) moves() <-chan struct{} {
	c := make(chan struct{})
	for !f.moved.CompareAndSwap(nil, &c) {
		if old := f.moved.Load(); old != nil {
			return *old
		}
	}
	return c
}

// waitUntil calls ready, with the state locked for reading, until it returns true.
func (f *machineCopy) waitUntil(ctx context.Context, ready func() bool) error {
	for {
		moved := f.moves() // first, so that a change during the check wakes the loop
		isReady, err := f.look(ctx, ready)
		if isReady || err != nil {
			return err
		}
		select {
		case <-moved:
		case <-f.ended:
		case <-ctx.Done():
		}
	}
}

// waitFor is waitUntil with a time limit. It reports whether ready has returned true.
func (f *machineCopy) waitFor(ctx context.Context, limit time.Duration, ready func() bool) (bool, error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f.waitUntil(limited, ready)
	return err == nil, cmp.Or(ctx.Err(), f.why())
}

// within calls read with the state locked for reading.
func (f *machineCopy) within(ctx context.Context, read func()) error {
	err := f.rlock(ctx)
	if err != nil {
		return err
	}
	defer f.mu.RUnlock()
	read()
	return nil
}

// look calls ready once, unless ctx or the copy has ended, or the copy is suspended.
func (f *machineCopy) look(ctx context.Context, ready func() bool) (bool, error) {
	err := f.rlock(ctx)
	if err != nil {
		return false, err
	}
	defer f.mu.RUnlock()
	err = cmp.Or(ctx.Err(), f.why())
	if err != nil {
		return false, err
	}
	return f.unusable() == nil && ready(), nil
}

// spawn starts work that the space waits for when it closes.
func (f *machineCopy) spawn(work func()) {
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	if !f.space.closed {
		f.space.work.Go(work)
	}
}

// advance applies an entry, and begins what follows from it.
func (f *machineCopy) advance(e *logEntry) error {
	f.mu.Lock()
	fx, err := f.replay.apply(e)
	if err == nil { // otherwise the position can be that of the next state machine
		f.born.Store(f.replay.born)
	}
	f.mu.Unlock()
	if fx.number != 0 { // also if a later operation of the batch stops the copy
		f.deliver(fx.number, fx.results)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStopped, err)
	}
	if f.replay.baseVersion != f.notedBase {
		f.noteBase()
	}
	if fx.fetch {
		f.move() // callers in awaitIdle must not wait for the daemons without their timeout
		return f.catchUp()
	}
	switch {
	case fx.write:
		f.beginSnapshot()
	case fx.hash:
		f.replay.compareState()
	case fx.ask != nil:
		f.answer(e.key, e.at, fx.ask, fx.missed)
	case fx.report:
		f.answerRequest()
	}
	if fx.asked {
		base := f.replay.baseVersion
		f.startStoring(func() { f.claimAfter(base) })
	} else if fx.claim {
		f.startStoring(f.delegate)
	}
	return nil
}

// entry is a write of an entry of the log that only the copies see.
func (f *machineCopy) entry(do update.WriteVerb, key string, value []byte) update.Write {
	return update.Write{Do: do, Kind: update.Log, Object: f.name, Key: key, Value: value}
}

// same is the condition that the state machine was not deleted.
func (f *machineCopy) same() []update.Check {
	return []update.Check{{Kind: update.Log, Object: f.name, Key: update.BornKey, Version: f.born.Load()}}
}

// leave stops a copy that does not continue. The other programs need not wait for its answers. If it differs from them,
// it needs a new snapshot to begin again.
func (f *machineCopy) leave(why error) {
	f.fail(why)
	close(f.halted)
	f.space.storeUsers.CompareAndDelete(f.object.key, f.halted)
	var same []update.Check
	w := []update.Write{f.removeEntry()}
	if errors.Is(why, errDiffers) {
		same, w = f.same(), append(w, f.want()) // in one transaction, so that the next snapshot comes later
	}
	f.space.insist(same, w)
	if f.hasClaimed.Load() {
		f.withdrawClaim()
	}
}

// removeEntry tells the other programs that this one has no copy.
func (f *machineCopy) removeEntry() update.Write {
	return f.entry(update.WriteDelete, update.CopyKey+f.replay.self, nil)
}

// want asks the other programs for a snapshot.
func (f *machineCopy) want() update.Write {
	return f.entry(update.WritePut, update.WantedKey, []byte(f.replay.self))
}

// envelope returns an envelope without an operation. The caller has locked the state for reading.
func (f *machineCopy) envelope() update.Envelope {
	r := f.replay
	return update.Envelope{Time: time.Now().UnixNano(), Version: r.proposal(), Results: r.results(), Sender: f.sender}
}

// appending returns the update that appends an envelope to the log.
func (f *machineCopy) appending(e *update.Envelope) *operation {
	op := f.space.newOperation()
	op.verb, op.inner = transact, true
	op.encoded = e.Append(slices.Grow(op.encoded, 64+len(e.Sender)+len(e.Operation)))
	op.checks = append(op.checks, f.same()...)
	op.writes = append(op.writes, f.entry(update.WriteAppend, "", op.encoded))
	return op
}

// append appends an operation to the log, or without one only the sum of the results.
func (f *machineCopy) append(ctx context.Context, number uint64, operation []byte) error {
	var e update.Envelope
	err := f.within(ctx, func() { e = f.envelope() })
	if err != nil {
		return err
	}
	e.Number, e.Operation = number, operation
	op := f.appending(&e)
	_, err = f.space.try(ctx, op)
	f.space.recycle(op)
	return f.explainConflict(ctx, err)
}

// explainConflict returns the error of a transaction whose only condition is f.same. A conflict means that the state
// machine was deleted or replaced. The copy finds out which, and stops.
func (f *machineCopy) explainConflict(ctx context.Context, err error) error {
	if errors.Is(err, errConflict) {
		return cmp.Or(f.reach(ctx), fmt.Errorf("%w: %w", ErrStopped, errRestored))
	}
	return err
}

// doAlone appends an entry with one operation, and waits for its result in this copy.
func (f *machineCopy) doAlone(ctx context.Context, operation []byte) (result, error) {
	err := f.unusable()
	if err != nil {
		return result{}, err
	}
	f.awaitIdle(ctx)
	err = f.awaitRoom(ctx)
	if err == nil {
		err = f.checkReaders(ctx, operation)
	}
	if err != nil {
		return result{}, err
	}
	done, ok := f.spare.Get().(chan result)
	if !ok {
		done = make(chan result, 1)
	}
	number := f.beginCall(done)
	defer f.endCall(number, done)
	err = f.append(ctx, number, operation)
	if errors.Is(err, ErrFull) && f.shortenLog(ctx) {
		err = f.append(ctx, number, operation)
	}
	if err != nil {
		return result{}, err
	}
	return f.awaitResult(ctx, done)
}

// awaitResult returns the next result of an entry that has taken effect.
func (f *machineCopy) awaitResult(ctx context.Context, done chan result) (result, error) {
	if len(done) == 0 { // the entry is in the queue, unless the copy has continued with a snapshot that includes it
		select {
		case r := <-done:
			return r, nil
		case <-f.pass():
		case <-f.ended:
		case <-ctx.Done():
		}
	}
	if len(done) > 0 {
		return <-done, nil
	}
	return result{}, noResult(cmp.Or(f.unusable(), ctx.Err(), errSkipped))
}

// errSkipped is the reason for a missing result.
var errSkipped = errors.New("the program was not connected, and a newer snapshot has replaced its copy")

// awaitIdle waits while the copy applies the entries that it has taken. The result of a new operation comes after them
// anyway, and callers that wait here need no goroutine of rlock.
func (f *machineCopy) awaitIdle(ctx context.Context) {
	if !f.isApplying() {
		return
	}
	moved := f.moves()
	if !f.isApplying() { // the last move may have come before moves
		return
	}
	select {
	case <-moved:
	case <-f.ended:
	case <-ctx.Done():
	}
}

func (f *machineCopy) isApplying() bool {
	if !f.mu.TryRLock() {
		return true
	}
	f.mu.RUnlock()
	return false
}

// beginCall numbers as many operations as done has capacity for their results, and returns the first number.
func (f *machineCopy) beginCall(done chan result) (number uint64) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	number = f.last + 1
	f.last += uint64(cap(done))
	f.calls[number] = done
	return number
}

// deliver hands the results of an entry over to its caller.
func (f *machineCopy) deliver(number uint64, results []result) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	if done := f.calls[number]; done != nil {
		for _, r := range results {
			done <- r
		}
	}
	clear(results)
}

func (f *machineCopy) forgetCall(number uint64) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	delete(f.calls, number)
}

// endCall keeps the channel for another operation, unless it has a result that the caller did not wait for.
func (f *machineCopy) endCall(number uint64, done chan result) {
	f.forgetCall(number)
	if len(done) == 0 {
		f.spare.Put(done)
	}
}

// noResult is the error for an operation that took effect, and whose result the caller cannot have.
func noResult(why error) error {
	return fmt.Errorf("%w: it took effect, but there is no result: %w", ErrUnknown, why)
}
