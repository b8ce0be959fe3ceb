// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
)

// A host serves the state machines of a space. It implements machines.Host, whose comment has the order of the locks.
type host struct{ space *Space }

func (h host) Follow(kind update.Kind, name, prefix string, to machines.Contents) machines.Feed {
	return &feed{space: h.space, object: object{contents: to, kind: kind, name: name, prefix: prefix}}
}

func (h host) Transact(ctx context.Context, checks []update.Check, writes []update.Write) (uint64, error) {
	return h.space.transact(ctx, checks, writes)
}

func (h host) ContextError(ctx context.Context) error {
	h.space.mu.Lock()
	defer h.space.mu.Unlock()
	return h.space.contextError(ctx)
}

func (h host) KeepSession() (stop func()) { return h.space.keepSession() }

func (h host) RetryDue() <-chan struct{} {
	h.space.mu.Lock()
	defer h.space.mu.Unlock()
	return h.space.retryLater()
}

func (h host) Status() machines.Status {
	s := h.space
	s.mu.Lock()
	defer s.mu.Unlock()
	return machines.Status{
		Majority: s.status.Majority, Flushed: s.status.Flushed, Epoch: s.epoch, IsAfterConflict: s.isAfterConflict,
		Lease: s.terms.grantedLease(),
	}
}

// A feed implements machines.Feed.
type feed struct {
	space  *Space
	object object
}

func (f *feed) Open(ctx context.Context) error { return f.space.open(ctx, &f.object) }

func (f *feed) Position(hint string, enough uint64) (uint64, bool) {
	return f.space.latestPosition(&f.object, hint, enough)
}

func (f *feed) AwaitLatest(ctx context.Context, hint string) error {
	return f.space.latestKey(ctx, &f.object, hint)
}

func (f *feed) Transact(ctx context.Context, checks []update.Check, writes []update.Write) error {
	op := &operation{call: call{object: &f.object}, verb: transact, inner: true, checks: checks, writes: writes}
	_, err := f.space.try(ctx, op)
	return err
}

// appending returns the operation that appends an entry to the log.
func (f *feed) appending(e *machines.Entry) *operation {
	op := f.space.newOperation()
	op.verb, op.inner = transact, true
	op.object = &f.object // recovered data has the same version of update.BornKey, but no stopped copy may append
	e.Fill(&op.encoded, &op.checks, &op.writes)
	return op
}

func (f *feed) Append(ctx context.Context, e machines.Entry) error {
	op := f.appending(&e)
	_, err := f.space.try(ctx, op)
	f.space.recycle(op)
	return err
}

func (f *feed) Begin(ctx context.Context, e machines.Entry) (machines.Pending, error) {
	op := f.appending(&e)
	op.touch(f.object.name)
	return begunEntry{f.space, op}, f.space.begin(ctx, op)
}

func (f *feed) Stop(why error) { f.space.drop(&f.object, why) }

// A begunEntry implements machines.Pending.
type begunEntry struct {
	space *Space
	op    *operation
}

func (e begunEntry) Wait(ctx context.Context) error {
	err := e.space.wait(ctx, &e.op.call, func(err error) { e.space.giveUp(e.op, err) })
	if err == nil && e.op.answer.outcome != update.Done {
		return errConflict
	}
	return err
}

func (e begunEntry) Cancel(unsent error) (wasSent bool) {
	e.space.mu.Lock()
	defer e.space.mu.Unlock()
	switch {
	case e.op.number == 0:
		e.space.giveUp(e.op, unsent)
		return false
	case !e.op.finished && !e.op.answered:
		e.space.markCanceled(e.op) // the answer tells the other callers whether the entry came before its cancellation
	}
	return true
}

func (e begunEntry) Explain(why error) error {
	e.space.mu.Lock()
	defer e.space.mu.Unlock()
	if e.op.number != 0 {
		return why
	}
	return e.space.noteUnsent(e.op, why)
}
