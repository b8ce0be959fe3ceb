// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"time"

	"evensong/internal/machines"
)

// An operator can take a right away, and give it back. Meanwhile the copies of maps and state machines are suspended:
// their calls fail, and Peek reads the old state. The space retries the refused requests with a backoff, because the
// daemon logs each refusal. It retries at once after a DATA frame, which follows a change of rights.
//
// The copy of a lock ends instead, and so does its call: the holder could not see a break.

// The pause between two attempts doubles from firstRetry to lastRetry.
const (
	firstRetry = 500 * time.Millisecond
	lastRetry  = time.Minute
)

// retries has the schedule for refused requests. The lock of the space guards it.
type retries struct {
	due    chan struct{} // closed at the next attempt; nil: the daemon has refused nothing since the last one
	timer  *time.Timer
	pause  time.Duration // before that attempt
	last   time.Time     // of the last attempt
	barred bool          // the program may change no space, so keepalives and cancellations wait for the attempt
}

// retryLater schedules the next attempt, and returns a channel that closes then. The caller holds the lock.
func (s *Space) retryLater() <-chan struct{} {
	r := &s.retries
	if r.due != nil {
		return r.due
	}
	if time.Since(r.last) > lastRetry { // the last attempt has succeeded
		r.pause = 0
	}
	r.pause = min(max(2*r.pause, firstRetry), lastRetry)
	r.due = make(chan struct{})
	r.timer = time.AfterFunc(r.pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.retry()
	})
	return r.due
}

// retry repeats the refused requests, or lets their senders do so. The caller holds the lock.
func (s *Space) retry() {
	r := &s.retries
	if r.due == nil {
		return
	}
	r.timer.Stop()
	close(r.due)
	r.due = nil
	r.last = time.Now()
	r.barred = false
	for _, id := range sortedKeys(s.objects) {
		s.reopen(s.objects[id])
	}
}

// bar notes that the program may change no space. The caller holds the lock.
func (s *Space) bar() {
	s.retries.barred = true
	s.retryLater()
}

// reopen sends an OPEN for a suspended copy, unless one is under way. The caller holds the lock.
func (s *Space) reopen(o *object) {
	if o.refusal != nil && o.state == idle && s.usable {
		s.sendOpen(o)
	}
}

// suspend handles a copy that the daemon refuses for lack of a right. The caller holds the lock.
func (s *Space) suspend(o *object, refusal error) {
	c, ok := o.contents.(machines.Resumable)
	if !ok {
		s.stop(o, refusal)
		return
	}
	s.enter(o, idle)
	o.refusal = refusal
	o.shown = false // other calls must not wait for it
	c.Suspend(refusal)
	s.endCalls(o, refusal)
	s.retryLater()
}

// resume ends the suspension of a copy that is whole again. The caller holds the lock.
func (s *Space) resume(o *object) {
	if o.refusal != nil && o.err == nil {
		o.refusal = nil
		o.contents.(machines.Resumable).Suspend(nil)
	}
}

// Suspend implements machines.Resumable. Loops over Watch end, so that the program learns of the refusal.
func (t *table[V]) Suspend(refusal error) {
	t.view.Lock()
	defer t.view.Unlock()
	t.err = refusal
	for w := range t.watchers {
		w.end(refusal)
	}
	clear(t.watchers)
}
