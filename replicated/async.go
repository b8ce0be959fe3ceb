// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Bounds of asynchronous updates under way. At the bound, the next one waits.
const (
	maxAsync = 4096
	maxBytes = 8 << 20
)

// A batch has the asynchronous updates that one Flush waits for.
type batch struct {
	open   int // updates under way
	failed []error
	more   int           // failures beyond those
	done   chan struct{} // closed when no update is under way; nil until a Flush waits
}

// maxFailures bounds the errors that Flush returns.
const maxFailures = 10

// err is nil if all updates took effect.
func (b *batch) err() error {
	if b.more > 0 {
		return fmt.Errorf("%w\nand %d more", errors.Join(b.failed...), b.more)
	}
	return errors.Join(b.failed...)
}

// admit waits until there is room for another asynchronous update. It returns with the lock, or with an error.
func (s *Space) admit(ctx context.Context, o *object) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		s.mu.Lock()
		if err := s.checkOpen(o); err != nil {
			s.mu.Unlock()
			return err
		}
		if s.async < maxAsync && s.bytes < maxBytes {
			s.async++
			s.batch.open++
			return nil
		}
		if s.room == nil {
			s.room = make(chan struct{})
		}
		room := s.room
		s.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
		}
	}
}

// beginAsync accepts an operation whose answer a Flush waits for.
func (s *Space) beginAsync(ctx context.Context, op *operation) error {
	if op.err != nil {
		return op.err
	}
	if err := s.admit(ctx, op.object); err != nil {
		return op.wrap(err)
	}
	defer s.mu.Unlock()
	op.since, op.batch = s.tick, s.batch
	s.submit(op)
	return nil
}

// endAsync ends an update of a batch. The caller holds the lock.
func (s *Space) endAsync(b *batch, err error) {
	s.async--
	b.open--
	switch {
	case err == nil:
	case len(b.failed) < maxFailures:
		b.failed = append(b.failed, err)
	default:
		b.more++
	}
	if b.open == 0 && b.done != nil {
		close(b.done)
	}
	s.unblockAsync()
}

// unblockAsync lets further updates begin, in groups and not one by one. After Close, they end with an error. The
// caller holds the lock.
func (s *Space) unblockAsync() {
	if s.room != nil && (s.closed || s.async <= maxAsync/2 && s.bytes <= maxBytes/2) {
		close(s.room)
		s.room = nil
	}
}

// Flush waits for all updates that Async methods have started, and returns their errors. It includes updates for which
// an earlier Flush stopped waiting. If ctx ends, the updates continue, and the next Flush waits for them.
func (s *Space) Flush(ctx context.Context) error {
	var failed []error
	for _, b := range s.sealBatches() {
		select {
		case <-b.done:
		case <-ctx.Done():
			return errors.Join(append(failed, ctx.Err())...)
		}
		s.mu.Lock()
		if i := slices.Index(s.batches, b); i >= 0 { // else another Flush has reported it
			s.batches = slices.Delete(s.batches, i, i+1)
			failed = append(failed, b.err())
		}
		s.mu.Unlock()
	}
	return errors.Join(failed...)
}

// sealBatches begins a new batch, and returns the earlier ones that no Flush has reported.
func (s *Space) sealBatches() []*batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batch.open > 0 || len(s.batch.failed) > 0 {
		b := s.batch
		b.done = make(chan struct{})
		if b.open == 0 {
			close(b.done)
		}
		s.batches, s.batch = append(s.batches, b), &batch{}
	}
	return slices.Clone(s.batches)
}
