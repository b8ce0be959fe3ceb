// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// A proposal is an encoded operation.
type proposal struct {
	operation []byte // may be the caller's own memory
	hints     []byte // for its keys; nil: it names none
}

// doOperation encodes an operation, appends it to the log, and returns its result in this copy.
func doOperation[Op, R any](ctx context.Context, f *logCopy, operations *statecodec.Operations[Op],
	results *results[R], operation Op, isKeyed bool,
) (r R, err error) {
	var q proposal
	operation, err = operations.InUTC(operation) // first, because the keys must be those of the operation that Apply gets
	if err == nil {
		q.operation, err = operations.Encode(operation, update.MaxValue)
	}
	if err == nil && isKeyed {
		q.hints = hintsOf(operation)
	}
	var res result
	if err == nil {
		res, err = f.do(ctx, q)
	}
	if err == nil {
		r, err = results.decode(res)
	}
	return r, f.failed("operation on", err)
}

// append appends an operation to the log, or without one only the sum of the results.
func (f *logCopy) append(ctx context.Context, number uint64, q proposal) error {
	err := f.rlock(ctx)
	if err != nil {
		return err
	}
	e, err := f.kind.envelope(), f.failure
	f.mu.RUnlock()
	if err != nil { // the sum lacks the failed operation, so it would contradict a corrected Apply
		return err
	}
	e.Number, e.Operation = number, q.operation
	err = f.object.Append(ctx, Entry{f, e, q.hints})
	if q.hints != nil && (errors.Is(err, ErrConflict) || errors.Is(err, ErrFull)) { // update.NamingKey can cause both
		return f.append(ctx, number, proposal{operation: q.operation})
	}
	return f.explainConflict(ctx, err)
}

// explainConflict returns the error of a transaction whose only condition is f.same. A conflict means that the state
// machine was deleted or replaced. The copy finds out which, and stops.
func (f *logCopy) explainConflict(ctx context.Context, err error) error {
	if errors.Is(err, ErrConflict) {
		return cmp.Or(f.reach(ctx), fmt.Errorf("%w: %w", ErrStopped, errRestored))
	}
	return err
}

// doAlone appends an entry with one operation, and waits for its result in this copy.
func (f *logCopy) doAlone(ctx context.Context, q proposal) (result, error) {
	err := f.unusable()
	if err != nil {
		return result{}, err
	}
	err = f.kind.admit(ctx)
	if err == nil {
		err = f.checkReaders(ctx, q.operation)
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
	err = f.append(ctx, number, q)
	for refusals := 1; errors.Is(err, ErrFull) && f.kind.mayFit(ctx, refusals); refusals++ {
		err = f.append(ctx, number, q)
	}
	if err != nil {
		return result{}, err
	}
	return f.awaitResult(ctx, done)
}

// awaitResult returns the next result of an entry that has taken effect.
func (f *logCopy) awaitResult(ctx context.Context, done chan result) (result, error) {
	if len(done) == 0 { // the entry is in the queue, unless the copy has continued with a snapshot that includes it
		select {
		case r := <-done:
			return r, nil
		case <-f.progress.pass():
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

// beginCall numbers as many operations as done has capacity for their results, and returns the first number.
func (f *logCopy) beginCall(done chan result) (number uint64) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	number = f.last + 1
	f.last += uint64(cap(done))
	f.calls[number] = done
	return number
}

// deliver hands the results of an entry over to its caller.
func (f *logCopy) deliver(number uint64, results []result) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	if done := f.calls[number]; done != nil {
		for _, r := range results {
			done <- r
		}
	}
	clear(results)
}

func (f *logCopy) forgetCall(number uint64) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	delete(f.calls, number)
}

// endCall keeps the channel for another operation, unless it has a result that the caller did not wait for.
func (f *logCopy) endCall(number uint64, done chan result) {
	f.forgetCall(number)
	if len(done) == 0 {
		f.spare.Put(done)
	}
}

// noResult is the error for an operation that took effect, and whose result the caller cannot have.
func noResult(why error) error {
	return fmt.Errorf("%w: it took effect, but there is no result: %w", ErrUnknown, why)
}
