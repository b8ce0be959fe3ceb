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

	"evensong/client"
	"evensong/internal/proto/update"
)

// A machineCopy keeps a copy of a state machine in memory up to date. It is the contents of the log's object. Readers
// of the state hold mu, and only run changes the state.
type machineCopy struct {
	logCopy
	replay *replay

	users     int           // callers of OpenMachine that have not failed. The lock of the space guards it
	filling   chan struct{} // has an element while storeFilled works
	isFillDue atomic.Bool   // a further call of storeFilled waits for its turn
	opening   chan struct{} // has an element while a caller of OpenMachine works

	opened        atomic.Bool // OpenMachine has returned the copy, so it must outlast outages
	storing       atomic.Bool // this program claims or writes a snapshot
	hasClaimed    atomic.Bool // at any time
	announcing    atomic.Bool // this program writes its ephemeral entry
	announced     bool        // once. Only run uses it
	snapshotError atomic.Pointer[failedSnapshot]
	tooSmall      atomic.Pointer[budget] // the last snapshot did not fit into it; nil: that is not the problem
	unrecorded    atomic.Uint64          // see replay.unrecorded
	isRecording   atomic.Bool            // keepRecording runs
	notedBase     uint64                 // see noteBase

	triedLog   atomic.Int64  // see shortenLog
	longestLog atomic.Int64  // of replay, for the goroutine that queues entries
	watching   sync.Once     // starts watchBudget
	grown      chan struct{} // wakes it
	measuredAt int           // size of snapshot and log at the last wake-up. Only run uses it
	departures atomic.Int32  // see abandon
}

// Show implements Contents.
func (f *machineCopy) Show() {
	behind := f.queue.show(&f.progress)
	most := max(f.space.config.Limits.MaxQueued, 2*int(f.longestLog.Load()))
	if behind > most {
		f.fail(fmt.Errorf("%w: Apply is %d MiB of operations behind", ErrSlow, most>>20))
	}
}

// run applies the entries until the object ends.
func (f *machineCopy) run() {
	defer f.abandon()
	f.endSession = f.space.host.KeepSession()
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
			if entries[i].key == endKey {
				f.progress.advance(entries[i].at)
				continue
			}
			if err := cmp.Or(f.advance(&entries[i]), f.why()); err != nil {
				f.leave(err)
				return
			}
		}
		f.move()
		f.maintainEntry()
		f.noteGrowth()
		f.startRecording()
	}
}

// abandon discards the state at its second call: when run has ended, and OpenMachine has failed for all callers, or
// these have released the copy. Otherwise the state stays for Peek.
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
		f.endSession = f.space.host.KeepSession()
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

// announceAgain renews the program's entry: after its session or its right was lost, or after an upgrade.
func (f *machineCopy) announceAgain() {
	err := f.announce(f.space.ctx, f.same())
	isRefused := errors.Is(err, client.ErrAuth) || errors.Is(err, ErrFull)
	if isRefused {
		f.awaitRetry()
	}
	f.announcing.Store(false)
	if err == nil || isRefused || isOutage(err) {
		f.pass() // so that run looks at the entry again
	}
}

// advance applies an entry, and begins what follows from it.
func (f *machineCopy) advance(e *logEntry) error {
	f.mu.Lock()
	fx, err := f.replay.apply(e)
	if err == nil { // otherwise the position can be that of the next state machine
		f.born.Store(f.replay.born)
	} else {
		f.failure = fmt.Errorf("%w: %w", ErrStopped, err)
	}
	f.noteNaming(e)
	f.unrecorded.Store(f.replay.unrecorded())
	f.mu.Unlock()
	if fx.number != 0 { // also if a later operation of the batch stops the copy
		f.deliver(fx.number, fx.results)
	}
	if err != nil {
		return f.failure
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
		f.replay.hash = f.replay.hashState() // kept until the writer's snapshot is there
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

// leave stops a copy that does not continue. The other programs need not wait for its answers. If it differs from them,
// it needs a new snapshot to begin again.
func (f *machineCopy) leave(why error) {
	f.fail(why)
	close(f.halted)
	f.space.storeUsers.CompareAndDelete(f.key, f.halted)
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

// envelope implements logKind.
func (f *machineCopy) envelope() update.Envelope {
	r := f.replay
	return update.Envelope{Time: time.Now().UnixNano(), Version: r.proposal(), Results: r.results(), Sender: f.sender}
}

// admit implements logKind.
func (f *machineCopy) admit(ctx context.Context) error {
	f.awaitIdle(ctx)
	return f.awaitRoom(ctx)
}

// admitsBatch implements logKind.
func (f *machineCopy) admitsBatch(ctx context.Context) bool {
	f.awaitIdle(ctx)
	l, err := f.logState(ctx)
	if err != nil || l.isCrowded() { // each caller waits for capacity with its own patience
		return false
	}
	f.throttle(ctx, &l)
	return true
}

// mayFit implements logKind.
func (f *machineCopy) mayFit(ctx context.Context, refusals int) bool {
	return refusals == 1 && f.shortenLog(ctx)
}

// awaitIdle waits while the copy applies the entries that it has taken. The result of a new operation comes after them
// anyway, and callers that wait here need no goroutine of rlock.
func (f *machineCopy) awaitIdle(ctx context.Context) {
	if !f.isApplying() {
		return
	}
	moved := f.moves()
	if f.isApplying() { // again, because the last move may have come before moves
		_ = f.await(ctx, moved)
	}
}

func (f *machineCopy) isApplying() bool {
	if !f.mu.TryRLock() {
		return true
	}
	f.mu.RUnlock()
	return false
}
