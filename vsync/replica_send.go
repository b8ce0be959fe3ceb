// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"context"
	"reflect"
	"runtime"
	"time"

	"evensong/client"
)

// multicast sends a message to the group of the Replica. It refuses a message that not all replicas would apply, and
// lets an update wait for the replicas.
func (rn *runner) multicast(ctx context.Context, service client.Service, messType int16, parts [][]byte) error {
	switch {
	case messType == transferType:
		return &client.Error{Op: op("multicast to", rn.group), Code: ErrIllegalMessageType,
			Detail: "a Replica reserves MinMessageType; use a larger type"}
	case service&client.SelfDiscard != 0:
		return &client.Error{Op: op("multicast to", rn.group), Code: ErrIllegalService,
			Detail: "a Replica must apply its own messages; send without SelfDiscard"}
	case !isOrdered(service):
		return rn.conn.multicast(ctx, rn.group, service, messType, parts)
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	retry, err := rn.admit(size, false)
	if retry != nil {
		err = rn.awaitAdmission(ctx, size)
	}
	if err != nil {
		return &client.Error{Op: op("multicast to", rn.group), Err: err}
	}
	err = rn.conn.multicast(ctx, rn.group, service, messType, parts)
	if err != nil {
		rn.mu.Lock()
		defer rn.unlock()
		rn.machine.Release(size, &rn.fx)
	}
	return err
}

// admit asks the machine once. If the sender must wait, it returns a channel that ends the wait.
func (rn *runner) admit(size int, inCallback bool) (retry <-chan struct{}, err error) {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	now := rn.now()
	inCallback = inCallback || (rn.machine.IsStalled(now) && isInCallback()) // such a sender does not have to wait
	ok, err := rn.machine.Admit(now, size, inCallback)
	if ok || err != nil {
		return nil, err
	}
	if rn.admitted == nil {
		rn.admitted = make(chan struct{})
	}
	return rn.admitted, nil
}

// awaitAdmission waits until the replicas can take an update. Senders take turns, so that a report wakes only one.
func (rn *runner) awaitAdmission(ctx context.Context, size int) error {
	inCallback := isInCallback()
	if !inCallback {
		select {
		case rn.turn <- struct{}{}:
			defer func() { <-rn.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	tick := time.NewTicker(rn.machine.TickInterval())
	defer tick.Stop()
	for {
		retry, err := rn.admit(size, inCallback)
		if retry == nil {
			return err
		}
		select {
		case <-retry:
		case <-tick.C:
		case <-rn.conn.ctx.Done():
			return nil // the send reports why the session has ended
		case <-ctx.Done():
			rn.mu.Lock()
			defer rn.mu.Unlock()
			rn.machine.AbandonWait()
			return ctx.Err()
		}
	}
}

// isInCallback reports whether a callback of a Replica has made the current call. Only the stack can show that, because
// callbacks get no context. If the stack is too deep, the sender waits until its own Replica counts as stalled.
func isInCallback() bool {
	perform := runtime.FuncForPC(reflect.ValueOf((*runner).perform).Pointer()).Name()
	const maxDepth = 128
	var stack [maxDepth]uintptr
	frames := runtime.CallersFrames(stack[:runtime.Callers(1, stack[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == perform || !more {
			return frame.Function == perform
		}
	}
}
