// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"sync"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/shared/admission"
)

// A gatedCall is an update with a deadline. Its channel receives a value when it may enter the daemon.
type gatedCall = admission.Call[chan struct{}]

// An updateGate lets updates with a deadline wait until they can get their answer in time. docs/protocol/overload.md
// has the rules.
type updateGate struct {
	mu   sync.Mutex
	gate admission.Gate[chan struct{}]
}

// gateDeadline returns the deadline of a call that may wait in the gate. Leases, locks and elections never do, and
// large updates have their own queue.
func gateDeadline(ctx context.Context, c *dataserver.Call, bytes int) (deadline time.Time, ok bool) {
	if c.Do != dataserver.CallUpdate || c.Update.Do != data.StoreTxn || bytes > data.MaxStoreValue {
		return deadline, false
	}
	deadline, ok = ctx.Deadline()
	return deadline, ok && bytes > 0 && !requestOf(ctx).method.isLock
}

// enterGate waits until a call may enter the daemon. After a success, the caller must pass it to leave.
func (s *server) enterGate(ctx context.Context, c *gatedCall) error {
	g := &s.gate
	g.mu.Lock()
	g.gate.Add(c)
	g.admit(time.Now())
	g.mu.Unlock()
	select {
	case <-c.Owner:
		return nil
	case <-s.gone.Done():
		g.leave(c, false)
		return s.whyGone()
	case <-ctx.Done():
		g.leave(c, false)
		s.counts.unsentUpdates.Add(1)
		return clientError(context.Cause(ctx))
	}
}

// leave ends a call, and lets further ones enter.
func (g *updateGate) leave(c *gatedCall, isAnswered bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if isAnswered {
		g.gate.Answer(now, c)
	} else {
		g.gate.Drop(c)
	}
	g.admit(now)
}

// reset forgets the last latency after a pause of the ring.
func (g *updateGate) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate.Reset()
	g.admit(time.Now())
}

func (g *updateGate) admit(now time.Time) {
	for c := g.gate.Next(now, true); c != nil; c = g.gate.Next(now, true) {
		c.Owner <- struct{}{}
	}
}
