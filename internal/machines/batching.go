// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inbox"
)

// Concurrent callers of Do add their operations to a batch, which one goroutine sends as one entry. If a batch has
// certainly had no effect, each caller sends its operation alone, and so gets its own result or refusal.
// docs/protocol/machine-batches.md has the rules.

const (
	// maxBatchedBytes is the size of the largest operation in a batch. A larger one has an entry of its own.
	maxBatchedBytes = 4 << 10
	// fullBatchBytes of operations close a batch.
	fullBatchBytes = 32 << 10
	// maxBatchWait is how long a batch waits for woken callers.
	maxBatchWait = time.Millisecond
)

// errAlone tells a caller that its operation has had no effect, and needs an entry of its own.
var errAlone = errors.New("the operation is in no batch")

// A batcher collects the operations of a copy. Its lock comes after that of the state, and before that of the space.
type batcher struct {
	callers atomic.Int32 // in Do
	woken   atomic.Int32 // callers that have not run since their batch ended. Most of them call again at once

	mu   sync.Mutex
	open *doBatch // takes further operations; nil: the next caller begins one
}

// A doBatch has the calls that share an entry. The lock of the batcher guards it until done is closed.
type doBatch struct {
	calls   []*batchedCall
	bytes   int
	waiting int                // callers that have not left
	cancel  context.CancelFunc // for the last caller that leaves
	ready   chan struct{}      // has an element if the batch need not wait for further callers
	op      Pending            // nil: the space does not have the entry
	done    chan struct{}
}

// A batchedCall is a call of Do. The sender of its batch owns result and err until done is closed.
type batchedCall struct {
	time     int64
	deadline time.Time // zero: none
	proposal
	hasLeft bool
	result  result
	err     error
}

// do performs an operation, in a batch if it can.
func (f *logCopy) do(ctx context.Context, q proposal) (result, error) {
	if !f.programs.mayBatch.Load() || len(q.operation) > maxBatchedBytes || ctx.Err() != nil {
		return f.doAlone(ctx, q)
	}
	isLone := f.batcher.callers.Add(1) == 1
	defer f.batcher.callers.Add(-1)
	if isLone {
		return f.doAlone(ctx, q)
	}
	c := &batchedCall{time: time.Now().UnixNano(), proposal: q, err: errAlone}
	c.deadline, _ = ctx.Deadline()
	b := f.joinBatch(c)
	select {
	case <-b.done:
	case <-ctx.Done():
		err := f.leaveBatch(ctx, b, c)
		if err != nil {
			return result{}, err
		}
	}
	f.batcher.resume()
	if errors.Is(c.err, errAlone) {
		if ctx.Err() != nil && b.op != nil {
			return result{}, b.op.Explain(f.space.host.ContextError(ctx))
		}
		return f.doAlone(ctx, q)
	}
	return c.result, c.err
}

func (f *logCopy) joinBatch(c *batchedCall) *doBatch {
	q := &f.batcher
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil {
		ctx, cancel := context.WithCancel(context.Background())
		q.open = &doBatch{cancel: cancel, ready: make(chan struct{}, 1), done: make(chan struct{})}
		go f.runBatch(ctx, q.open)
	}
	b := q.open
	b.calls = append(b.calls, c)
	b.bytes += len(c.operation)
	b.waiting++
	if len(b.calls) == update.MaxBatch || b.bytes >= fullBatchBytes {
		q.seal(b)
	}
	return b
}

// leaveBatch returns the error of a caller whose context has ended, or nil if the batch has ended too.
func (f *logCopy) leaveBatch(ctx context.Context, b *doBatch, c *batchedCall) error {
	f.batcher.mu.Lock()
	defer f.batcher.mu.Unlock()
	select {
	case <-b.done:
		return nil
	default:
	}
	c.hasLeft = true
	b.waiting--
	if b.waiting == 0 {
		f.batcher.seal(b)
		b.cancel()
	}
	if b.op == nil {
		return f.space.host.ContextError(ctx)
	}
	if !b.op.Cancel(errAlone) {
		return b.op.Explain(f.space.host.ContextError(ctx))
	}
	return fmt.Errorf("%w: %w", ErrUnknown, f.space.host.ContextError(ctx))
}

// seal closes a batch to further operations. The caller holds the lock.
func (q *batcher) seal(b *doBatch) {
	if q.open == b {
		q.open = nil
		inbox.Wake(b.ready)
	}
}

// resume notes that a woken caller runs.
func (q *batcher) resume() {
	if q.woken.Add(-1) > 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open != nil {
		inbox.Wake(q.open.ready)
	}
}

// runBatch waits for callers that need only a processor, performs the batch, and wakes its callers.
func (f *logCopy) runBatch(ctx context.Context, b *doBatch) {
	defer b.cancel()
	q := &f.batcher
	runtime.Gosched()
	if q.woken.Load() > 0 {
		select {
		case <-b.ready:
		case <-time.After(maxBatchWait):
		}
	}
	f.performBatch(ctx, b)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.seal(b)
	q.woken.Add(int32(b.waiting))
	close(b.done)
}

// performBatch sets the outcome of each call, except for those that must be sent alone.
func (f *logCopy) performBatch(ctx context.Context, b *doBatch) {
	s := f.space
	if !f.kind.admitsBatch(ctx) {
		return
	}
	if f.unusable() != nil || !s.host.Status().Majority || f.rlock(ctx) != nil {
		return
	}
	sent, number, done := f.submitBatch(ctx, b)
	f.mu.RUnlock()
	defer f.forgetCall(number)
	if len(sent) == 0 {
		return
	}
	err := b.op.Wait(ctx)
	isRefused := err != nil
	isOutage := errors.Is(err, ErrUnknown) || errors.Is(err, ErrNoMajority)
	if isRefused && !isOutage {
		return
	}
	for _, c := range sent {
		if err == nil {
			c.result, err = f.awaitResult(ctx, done)
		}
		c.err = err
	}
}

// submitBatch passes the entry to the space. It returns the calls in it, the first number, and the channel for the
// results. The caller has locked the state for reading. No caller can leave meanwhile, so its next update comes later.
// If it returns calls, Wait must follow without blocking, because an answered entry holds up the next wave.
func (f *logCopy) submitBatch(ctx context.Context, b *doBatch,
) (sent []*batchedCall, number uint64, done chan result) {
	f.batcher.mu.Lock()
	defer f.batcher.mu.Unlock()
	f.batcher.seal(b)
	e := f.kind.envelope()
	e.Operation = make([]byte, 0, b.bytes+16*len(b.calls))
	sent = b.calls[:0]
	var hints []byte
	namesAll := true // otherwise an operation may change any key
	for _, c := range b.calls {
		if !c.hasLeft && f.programs.checkReaders(c.operation) == nil {
			e.Add(c.time, c.operation)
			sent = append(sent, c)
			hints, namesAll = append(hints, c.hints...), namesAll && c.hints != nil
		}
	}
	if len(sent) == 0 || !f.programs.mayBatch.Load() || f.failure != nil {
		return nil, 0, nil
	}
	done = make(chan result, len(sent))
	e.Number = f.beginCall(done)
	if !namesAll {
		hints = nil
	}
	ctx, cancel := withLastDeadline(ctx, sent)
	defer cancel()
	op, err := f.object.Begin(ctx, Entry{f, e, hints})
	if err != nil {
		return nil, e.Number, nil
	}
	b.op = op
	return sent, e.Number, done
}

// withLastDeadline tells the space until when a caller of a batch waits, unless one has no deadline.
func withLastDeadline(ctx context.Context, calls []*batchedCall) (context.Context, context.CancelFunc) {
	var last time.Time
	for _, c := range calls {
		if c.deadline.IsZero() {
			return ctx, func() {}
		}
		if c.deadline.After(last) {
			last = c.deadline
		}
	}
	return context.WithDeadline(ctx, last)
}

// noteBatching decides whether this program may send batches.
func (r *replay) noteBatching() {
	isInForce := r.batches
	for _, m := range r.members {
		isInForce = isInForce && m.Batches
	}
	r.mayBatch.Store(isInForce)
}

// loggedBytes returns the size that an entry counts in the log. The operations of a batch count as single ones, because
// an import stores them so.
func loggedBytes(entry []byte) int {
	const overhead = 64
	if !update.IsBatch(entry) {
		return len(entry) + overhead
	}
	e, _ := update.ParseEnvelope(entry) // a malformed entry stops the copy
	return len(e.Operation) + e.Batched*(len(entry)-len(e.Operation)+overhead)
}
