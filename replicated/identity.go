// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"fmt"
	"slices"

	"evensong/internal/machines"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A space stays with the data that it has first reached. A daemon with other data is foreign: the space sends it no
// request, and searches for another daemon. If the foreign daemon has a majority and the search finds none, calls fail
// with ErrOtherData. The search continues, because the space cannot tell a new bootstrap from a wrong daemon.

// identity is what a space knows about its data besides the epoch. The lock of the space guards it.
type identity struct {
	ids         frame.NativeDataIDs // from the last report that had some
	hasMajority bool                // the data has had a majority, so its bootstrap is complete
	wasHere     bool                // the present daemon has had the data during this session
	foreign     foreignness         // of the present daemon
	err         error               // why calls fail; nil: they proceed or wait
}

type foreignness uint8

const (
	notForeign     foreignness = iota // the daemon has the space's data, or none
	foreignWaiting                    // it has other data, and no majority
	foreignWorking                    // it has other data with a majority
)

// isOwn reports whether a daemon has the space's data, perhaps from before or after a recovery. A space without data
// accepts any. The caller holds the lock.
func (s *Space) isOwn(d *frame.NativeDataInfo) bool {
	epoch := update.Epoch(d.Epoch)
	// After a loss of updates, a daemon reports the following epoch and then its own. Those of 0.8.0 send no IDs.
	startsOver := d.IDs[0] == 0 && (epoch == s.epoch+1 || epoch+1 == s.epoch)
	isKnown := epoch == s.epoch || startsOver || s.identity.ids.Overlaps(&d.IDs)
	return epoch != 0 && (s.epoch == 0 || isKnown)
}

// recognizes reports whether a report proves that a daemon has the space's data.
func (s *Space) recognizes(d *frame.NativeDataInfo) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch != 0 && s.isOwn(d)
}

// isSuccessor reports whether the present daemon has replaced the space's data by data that the space follows without a
// common ID. Either the daemons have repeated an interrupted bootstrap, or the daemon sends no IDs, as in 0.8.0, and
// reports a recovery or a conflict. The caller holds the lock.
func (s *Space) isSuccessor(d *frame.NativeDataInfo) bool {
	if update.Epoch(d.Epoch).IsRecovered() {
		return s.identity.wasHere && d.IDs[0] == 0
	}
	isAfterConflict := d.Flags&frame.NativeDataAfterConflict != 0
	return s.identity.wasHere && (!s.identity.hasMajority || (d.IDs[0] == 0 && isAfterConflict))
}

// noteIdentity completes the handling of a report. The caller holds the lock.
func (s *Space) noteIdentity(d *frame.NativeDataInfo, isForeign bool) {
	if isForeign {
		s.status = Status{Advice: s.errOtherData().Error()}
		if d.Flags&frame.NativeDataCommits == 0 {
			s.setForeign(foreignWaiting)
		} else {
			s.setForeign(foreignWorking)
		}
		return
	}
	s.setForeign(notForeign)
	id := &s.identity
	id.wasHere = id.wasHere || d.Epoch != 0
	id.hasMajority = id.hasMajority || s.commits
	if !s.usable {
		return
	}
	if d.IDs[0] != 0 {
		id.ids = d.IDs
	}
	if s.cluster != s.route.cluster { // the cluster has a new name
		s.route.enter(s.cluster)
		s.learn(s.route.offered)
	}
}

func (s *Space) errOtherData() error {
	return fmt.Errorf("%w: %s has bootstrapped again, or belongs to another cluster; to use its data, reopen the space",
		ErrOtherData, s.daemon)
}

// setForeign notes which data the present daemon has. The caller holds the lock.
func (s *Space) setForeign(f foreignness) {
	if f == s.identity.foreign {
		return
	}
	s.identity.foreign = f
	s.stopSeeking() // the search has judged the other daemons against the previous state
	s.acceptCalls()
	if f == notForeign || s.closed {
		return
	}
	for _, o := range s.objects {
		s.enter(o, idle)
	}
	s.seekBetter()
	if s.route.fixed {
		s.refuseCalls()
	}
}

// noteFruitless handles a search that has tried all addresses in vain.
func (s *Space) noteFruitless(search context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if search.Err() == nil {
		s.refuseCalls()
	}
}

// refuseCalls fails all present and future calls if the daemon works with other data. Maps stay open, and ephemeral
// entries return with the space's data. Other copies end, so that a program which only waits for them learns the
// reason. The caller holds the lock.
func (s *Space) refuseCalls() {
	if s.identity.foreign != foreignWorking || s.identity.err != nil {
		return
	}
	err := s.errOtherData()
	s.identity.err = err
	for _, id := range sortedKeys(s.objects) {
		o := s.objects[id]
		s.endCalls(o, err)
		if t, isMap := resumableMap(o); isMap {
			t.Suspend(err)
		} else {
			s.stop(o, fmt.Errorf("%w: %w", ErrStopped, err))
		}
	}
	s.recallGated()
	for _, op := range slices.Concat(s.sent, s.waiting) {
		s.giveUp(op, err)
	}
	s.failReads(err)
	s.unblockAsync()
}

// acceptCalls ends the effect of refuseCalls. The caller holds the lock.
func (s *Space) acceptCalls() {
	if s.identity.err == nil {
		return
	}
	s.identity.err = nil
	for _, o := range s.objects {
		if t, isMap := resumableMap(o); isMap {
			t.Suspend(o.refusal)
		}
	}
}

// resumableMap returns the contents of an object that is a [Map].
func resumableMap(o *object) (t machines.Resumable, isMap bool) {
	t, isResumable := o.contents.(machines.Resumable)
	_, isMap = o.contents.(atomicContents)
	return t, isMap && isResumable
}
