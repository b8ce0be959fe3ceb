// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"sync"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/shared/admission"
)

// A gatedCall is an update that passes the gate. Its channel receives a value when it may enter the daemon.
type gatedCall = admission.Call[chan struct{}]

// An updateGate lets updates wait until they can get their answer in time. docs/protocol/overload.md has the rules.
type updateGate struct {
	mu         sync.Mutex
	gate       admission.Gate[chan struct{}]
	answeredAt time.Time
	isCutOff   bool // the port has had no quorum for some time
	isStalled  bool // a call has timed out, and no call has got an answer since it was sent
}

// newGatedCall returns nil for a call that never waits in the gate: those of leases, locks and elections, and large
// updates, which have their own queue. A call without a deadline waits too, because the daemon's timeout can end it.
func newGatedCall(ctx context.Context, c *dataserver.Call, bytes int) *gatedCall {
	isTxn := c.Do == dataserver.CallUpdate && c.Update.Do == data.StoreTxn
	if !isTxn || bytes == 0 || bytes > data.MaxStoreValue || requestOf(ctx).method.isLock {
		return nil
	}
	deadline, _ := ctx.Deadline()
	return &gatedCall{Owner: make(chan struct{}, 1), Bytes: bytes, Deadline: deadline, Timeout: dataserver.CallTimeout}
}

// enterGate waits until a call may enter the daemon. After a success, the caller must pass it to drop or end. During an
// outage, the call ends here after the daemon's timeout, as it would in the daemon.
func (s *server) enterGate(ctx context.Context, c *gatedCall) error {
	g, began := &s.gate, time.Now()
	g.add(began, c)
	if len(c.Owner) > 0 { // the usual case needs no timer
		return nil
	}
	timer := time.NewTimer(c.Timeout)
	defer timer.Stop()
	for {
		select {
		case <-c.Owner:
			return nil
		case <-timer.C:
			if g.hasOutage() {
				g.drop(c)
				s.countFailedUpdate(dataserver.ErrNoMajority)
				return clientError(dataserver.ErrNoMajority)
			}
			timer.Reset(time.Second)
		case <-s.gone.Done():
			g.drop(c)
			return s.whyGone()
		case <-ctx.Done():
			g.drop(c)
			// At its deadline, a client cancels the call. That can arrive a moment before the port's own timer fires.
			isLate := !c.Deadline.IsZero() && time.Until(c.Deadline) <= c.Deadline.Sub(began)/10
			if isLate && s.status.Load().Err == nil {
				s.counts.unsentUpdates.Add(1)
			}
			return clientError(context.Cause(ctx))
		}
	}
}

// add queues a call. If no other call waits, it may enter a port that is cut off, because the quorum may be back.
func (g *updateGate) add(now time.Time, c *gatedCall) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate.Add(now, c)
	if !g.isCutOff || g.gate.Len() == 1 {
		g.admit(now)
	}
}

// drop forgets a call that has not entered the daemon.
func (g *updateGate) drop(c *gatedCall) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate.Drop(c)
	g.resume(time.Now())
}

// end follows the end of a call in the daemon. Only an answer from the ring is a sample of the latency.
func (g *updateGate) end(c *gatedCall, ended *dataserver.Call) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	switch {
	case ended.Result != nil:
		g.gate.Answer(now, c)
		g.answeredAt, g.isStalled, g.isCutOff = now, false, false
	case errors.Is(ended.Err, dataserver.ErrUnknown) || errors.Is(ended.Err, dataserver.ErrNoMajority):
		g.gate.TimeOut(c)
		g.isStalled = now.Sub(g.answeredAt) >= c.Timeout
	default:
		g.gate.Drop(c)
	}
	g.resume(now)
}

// hasOutage reports whether calls wait for another reason than overload.
func (g *updateGate) hasOutage() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isCutOff || g.isStalled
}

// setCutOff says whether the port is cut off.
func (g *updateGate) setCutOff(isCutOff bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isCutOff = isCutOff
	g.resume(time.Now())
}

// reset forgets the last latency after a pause of the ring.
func (g *updateGate) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.gate.Reset()
	g.isStalled = false
}

// resume lets waiting calls enter, unless the port is cut off. Their timeout would then begin again in the daemon.
func (g *updateGate) resume(now time.Time) {
	if !g.isCutOff {
		g.admit(now)
	}
}

func (g *updateGate) admit(now time.Time) {
	for c := g.gate.Next(now, true); c != nil; c = g.gate.Next(now, true) {
		c.Owner <- struct{}{}
	}
}
