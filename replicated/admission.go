// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Under overload, operations with a deadline wait in a gate until they can get their answer in time. Each has a caller
// of its own, so later operations may pass them. docs/protocol/overload.md has the rules.

// noteDeadline lets an operation wait in the gate if its caller has a deadline. Locks and ephemeral entries never wait
// there.
func (op *operation) noteDeadline(ctx context.Context) {
	op.gated.Deadline = time.Time{}
	if !op.recreates && (!op.inner || op.isDo()) {
		op.gated.Deadline, _ = ctx.Deadline()
	}
}

func (op *operation) isGated() bool { return !op.gated.Deadline.IsZero() }

// nextToSend removes and returns the next operation that may leave, or nil. The caller holds the lock.
func (s *Space) nextToSend() *operation {
	for s.maySend() {
		if s.gate.Len() > 0 {
			if c := s.gate.Next(time.Now(), len(s.waiting) == 0); c != nil {
				return c.Owner
			}
		}
		if len(s.waiting) == 0 {
			break
		}
		op := s.waiting[0]
		s.waiting = dropFirst(s.waiting, 1)
		if !op.isGated() || s.closed {
			return op
		}
		op.gated.Owner, op.gated.Bytes = op, op.size()
		s.gate.Add(time.Now(), &op.gated)
	}
	return nil
}

// recallGated moves the operations that wait in the gate back to the others. The caller holds the lock.
func (s *Space) recallGated() {
	ops := s.gate.Waiting()
	for _, op := range ops {
		s.gate.Drop(&op.gated)
	}
	slices.SortStableFunc(ops, func(a, b *operation) int { return cmp.Compare(a.since, b.since) })
	s.waiting = slices.Insert(s.waiting, 0, ops...)
}

// emptyGate forgets the operations in flight, whose answers will never come. The caller holds the lock.
func (s *Space) emptyGate() {
	s.recallGated()
	for _, op := range s.sent {
		s.gate.Drop(&op.gated)
	}
}

// withdraw removes an operation that was not sent. The caller holds the lock.
func (s *Space) withdraw(op *operation) {
	if !s.gate.Drop(&op.gated) {
		i := slices.Index(s.waiting, op)
		if i < 0 {
			return
		}
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}
	s.bytes -= op.size()
}

// noteUnsent returns the error of a call that ends without being sent. If overload is the reason, it counts the call,
// and the error says so. The caller holds the lock.
func (s *Space) noteUnsent(op *operation, why error) error {
	if !op.isGated() || !s.commits || s.closed || !errors.Is(why, context.DeadlineExceeded) {
		return why
	}
	s.unsent++
	return fmt.Errorf("not sent, because the daemons are busy: %w", why)
}
