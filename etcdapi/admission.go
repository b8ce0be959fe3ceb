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
	mu     sync.Mutex
	gate   admission.Gate[chan struct{}]
	isOpen bool          // all calls pass
	opened chan struct{} // closed when the gate opens; nil until a call enters the closed gate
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

// enterGate waits until a call may enter the daemon. After a success, the caller must pass it to leave. While the port
// is cut off, no call waits here, because the daemon ends each one with the reason.
func (s *server) enterGate(ctx context.Context, c *gatedCall) error {
	g, began := &s.gate, time.Now()
	g.mu.Lock()
	if g.isOpen {
		g.mu.Unlock()
		return nil
	}
	if g.opened == nil {
		g.opened = make(chan struct{})
	}
	opened := g.opened
	g.gate.Add(c)
	g.admit(began)
	g.mu.Unlock()
	select {
	case <-c.Owner:
		return nil
	case <-opened:
		g.leave(c, false)
		return nil
	case <-s.gone.Done():
		g.leave(c, false)
		return s.whyGone()
	case <-ctx.Done():
		g.leave(c, false)
		// At its deadline, a client cancels the call. That can arrive a moment before the port's own timer fires.
		isLate := time.Until(c.Deadline) <= c.Deadline.Sub(began)/10
		if isLate && s.status.Load().Err == nil {
			s.counts.unsentUpdates.Add(1)
		}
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

// setOpen opens or closes the gate. An open gate lets all calls pass, including those that already wait.
func (g *updateGate) setOpen(isOpen bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isOpen = isOpen
	if isOpen && g.opened != nil {
		close(g.opened)
		g.opened = nil
	}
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
