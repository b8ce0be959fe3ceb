// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"maps"
	"sync"
	"time"

	"evensong/internal/shared/jitter"
)

// Each operation records the results of earlier ones, so that a later replay can be checked. If no operation follows,
// the program appends an entry that has only the sum of its results.

const (
	// recordDelay is how long results wait for an operation that records them. They can wait twice.
	recordDelay = 250 * time.Millisecond
	// closeRecordTime is how long Close waits for the last records.
	closeRecordTime = 2 * time.Second
)

// unrecorded returns the position up to which this program owes the log its results; zero: it owes none.
func (r *replay) unrecorded() uint64 {
	at := r.ownAt
	if r.doubt != "" && r.isJoined() { // otherwise this release could not open alone again
		at = max(at, r.doubtAt)
	}
	if at <= r.agreed {
		return 0
	}
	return at
}

// startRecording makes sure that the results so far get their record.
func (f *machineCopy) startRecording() {
	if f.unrecorded.Load() != 0 && !f.isRecording.Load() && f.isRecording.CompareAndSwap(false, true) {
		f.spawn(f.keepRecording)
	}
}

// keepRecording records results until the program owes none. Under steady load, it appends nothing.
func (f *machineCopy) keepRecording() {
	ctx := f.space.ctx
	for at := f.unrecorded.Load(); at != 0; at = f.unrecorded.Load() {
		if !jitter.Sleep(ctx, recordDelay) || f.why() != nil {
			return
		}
		if f.unusable() != nil || f.agree(ctx, at) != nil {
			f.awaitRetry()
		}
		if !f.replay.states.isCustom && f.isFillDue.CompareAndSwap(false, true) {
			f.spawn(func() { f.storeFilled(ctx, false) })
		}
	}
	f.isRecording.Store(false)
	f.startRecording() // run may have seen the flag just before
}

// recordNow appends the record that the program owes, and stores new values.
func (f *machineCopy) recordNow(ctx context.Context) {
	at := f.unrecorded.Load()
	if at != 0 && f.unusable() == nil {
		_ = f.agree(ctx, at) // the operations have taken effect in any case
	}
	if !f.replay.states.isCustom {
		f.storeFilled(ctx, true)
	}
}

// Record puts the results of all operations on record. The host calls it before Shut, without its lock.
func (s *Space) Record() {
	s.mu.Lock()
	copies := maps.Clone(s.copies)
	s.mu.Unlock()
	if len(copies) == 0 || !s.host.Status().Majority {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, closeRecordTime)
	defer cancel()
	var records sync.WaitGroup
	for _, o := range copies {
		records.Go(func() { o.(interface{ recordNow(context.Context) }).recordNow(ctx) })
	}
	records.Wait()
}
