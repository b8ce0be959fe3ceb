// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/update"
)

// A logCopy follows the log of a state machine, and appends operations to it. It has the parts that machineCopy and
// diskCopy share. The goroutine that reads from the daemon queues the entries, because Apply can take long.
type logCopy struct {
	space  *Space
	object Feed
	name   string // of the object
	kind   logKind

	queue
	progress progress
	naming   atomic.Uint64 // position of update.NamingKey; zero: it is missing, or names another machine version

	mu       sync.RWMutex // guards programs, and the state that kind derives from the entries
	programs *programs
	failure  error         // of an entry that may have left the state half changed. The copy is about to stop
	born     atomic.Uint64 // version of update.BornKey, for callers that must not wait for Apply

	endSession func() // nil: the copy is suspended, and keeps no session. Only run or maintain uses it

	callsMu sync.Mutex
	last    uint64                 // number of the last operation of this program
	calls   map[uint64]chan result // of entries under way, by their first number
	spare   sync.Pool              // empty channels for calls
	sender  []byte                 // programs.self
	batcher batcher

	moved    atomic.Pointer[chan struct{}] // closed when the copy has applied entries; nil: no caller waits
	refusal  atomic.Pointer[error]         // object.refusal, for callers without the lock of the space
	reported map[problemKind]bool          // this copy's problems. The lock of the space guards it
	key      copyKey                       // in Space.copies; zero: the program does not share the copy
	halted   chan struct{}                 // closed when the copy has stopped, and Apply has returned
}

// A logKind has the methods in which the two kinds of copies differ.
type logKind interface {
	Contents
	// envelope returns an envelope without an operation. The caller has locked mu for reading.
	envelope() update.Envelope
	// admit returns nil when the log takes another operation.
	admit(ctx context.Context) error
	// admitsBatch reports whether the log takes a batch. Otherwise each caller waits in admit.
	admitsBatch(ctx context.Context) bool
	// mayFit tries to shorten the log after so many refusals of an operation, and reports whether to send it again.
	mayFit(ctx context.Context, refusals int) bool
}

// init prepares the copy that is part of kind.
func (f *logCopy) init(s *Space, name string, kind logKind, p *programs) {
	f.space, f.name = s, name
	f.kind, f.programs = kind, p
	f.queue = newQueue()
	f.calls = map[uint64]chan result{}
	f.sender = []byte(p.self)
	f.reported = map[problemKind]bool{}
	f.halted = make(chan struct{})
	f.object = s.host.Follow(update.Log, name, "", kind)
}

// fail stops the copy. Peek still reads it.
func (f *logCopy) fail(err error) {
	if isFault(err) {
		f.report(problemStopped, err) // first, because the program may exit as soon as it sees the stop
	}
	f.object.Stop(err)
}

// spawn starts work that the space waits for when it closes.
func (f *logCopy) spawn(work func()) {
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	if f.space.closedBy == nil {
		f.space.work.Go(work)
	}
}

// entry is a write of an entry of the log that only the copies see.
func (f *logCopy) entry(do update.WriteVerb, key string, value []byte) update.Write {
	return update.Write{Do: do, Kind: update.Log, Object: f.name, Key: key, Value: value}
}

// same is the condition that the state machine was not deleted.
func (f *logCopy) same() []update.Check {
	return []update.Check{{Kind: update.Log, Object: f.name, Key: update.BornKey, Version: f.born.Load()}}
}

// rlock locks the state for reading, unless ctx or the copy ends first. Apply can take long, and can be the caller.
func (f *logCopy) rlock(ctx context.Context) error {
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
	err := f.await(ctx, locked)
	if err != nil {
		close(gone)
	}
	return err
}

// view calls read with mu locked for reading.
func (f *logCopy) view(read func()) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	read()
}

// await waits for an event. It fails if ctx or the copy ends first.
func (f *logCopy) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-f.ended:
		return f.why()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// move wakes the callers of moves.
func (f *logCopy) move() {
	if c := f.moved.Swap(nil); c != nil {
		close(*c)
	}
}

// moves returns a channel that closes when the copy has applied further entries, or an attempt at a snapshot has ended.
func (f *logCopy) moves() <-chan struct{} {
	for {
		if old := f.moved.Load(); old != nil {
			return *old
		}
		if c := make(chan struct{}); f.moved.CompareAndSwap(nil, &c) {
			return c
		}
	}
}

// waitUntil calls ready, with the state locked for reading, until it returns true.
func (f *logCopy) waitUntil(ctx context.Context, ready func() bool) error {
	for {
		moved := f.moves() // first, so that a change during the check wakes the loop
		isReady, err := f.look(ctx, ready)
		if isReady || err != nil {
			return err
		}
		_ = f.await(ctx, moved) // look returns the error
	}
}

// waitFor is waitUntil with a time limit. It reports whether ready has returned true.
func (f *logCopy) waitFor(ctx context.Context, limit time.Duration, ready func() bool) (bool, error) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f.waitUntil(limited, ready)
	if errors.Is(err, ErrStopped) { // a failed Apply shows before the copy has ended
		return false, err
	}
	return err == nil, cmp.Or(ctx.Err(), f.why())
}

// within calls read with the state locked for reading.
func (f *logCopy) within(ctx context.Context, read func()) error {
	err := f.rlock(ctx)
	if err != nil {
		return err
	}
	defer f.mu.RUnlock()
	read()
	return nil
}

// look calls ready once, unless ctx or the copy has ended, or the copy is suspended.
func (f *logCopy) look(ctx context.Context, ready func() bool) (bool, error) {
	err := f.rlock(ctx)
	if err != nil {
		return false, err
	}
	defer f.mu.RUnlock()
	err = cmp.Or(ctx.Err(), f.why(), f.failure)
	if err != nil {
		return false, err
	}
	return f.unusable() == nil && ready(), nil
}

// reach waits until the copy has applied all entries that are here. It fails if the copy is suspended.
func (f *logCopy) reach(ctx context.Context) error {
	if !f.progress.isCurrent() {
		if err := f.await(ctx, f.progress.pass()); err != nil {
			return err
		}
	}
	return f.unusable()
}

// rlockLatest waits until the state has all operations that ended before this call, and locks it for reading.
func (f *logCopy) rlockLatest(ctx context.Context) error {
	return f.rlockAfter(ctx, f.awaitLatest(ctx))
}

// rlockAfter locks the state for reading, unless the wait before it has failed with err.
func (f *logCopy) rlockAfter(ctx context.Context, err error) error {
	if err == nil {
		err = f.rlock(ctx)
	}
	if err != nil {
		return err
	}
	err = cmp.Or(f.why(), f.failure) // the copy may have stopped while this call waited for the lock
	if err != nil {
		f.mu.RUnlock()
	}
	return err
}

// Suspend implements Resumable.
func (f *logCopy) Suspend(refusal error) {
	f.refusal.Store(&refusal)
	f.move()
	f.pass() // so that run sees the change
}

// unusable returns why the copy has ended or is suspended. It is nil for a working copy.
func (f *logCopy) unusable() error {
	err := f.why()
	refusal := f.refusal.Load()
	if err == nil && refusal != nil {
		return *refusal
	}
	return err
}

// awaitRetry waits after a refusal until the next attempt is due, or the copy has ended.
func (f *logCopy) awaitRetry() { _ = f.await(context.Background(), f.space.host.RetryDue()) }

// releaseSession lets the session end, and reports whether the copy was keeping it.
func (f *logCopy) releaseSession() bool {
	end := f.endSession
	f.endSession = nil
	if end != nil {
		end()
	}
	return end != nil
}

// failed names the call and the state machine in an error.
func (f *logCopy) failed(verb string, err error) error {
	if err != nil {
		return fmt.Errorf("%s state machine %q: %w", verb, f.name, err)
	}
	return nil
}

// Err returns why the copy has ended, for the program.
func (f *logCopy) Err() error {
	err := f.why()
	if err != nil {
		return fmt.Errorf("state machine %q: %w", f.name, err)
	}
	return nil
}
