// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"bytes"
	"context"
	"reflect"
	"runtime"
	"time"

	"evensong/client"
	"evensong/internal/proto/transfer"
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
	err := rn.awaitAdmission(ctx, size)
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

// tryAdmit is the quick path, which need not find out which part of the program sends.
func (rn *runner) tryAdmit(size int) bool {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	return rn.machine.TryAdmit(rn.now(), size)
}

// admit asks the machine once. If the sender must wait, it returns a channel that ends the wait.
func (rn *runner) admit(size int, from transfer.Sender) (retry <-chan struct{}, err error) {
	rn.mu.Lock()
	defer rn.mu.Unlock()
	ok, err := rn.machine.Admit(rn.now(), size, from)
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
	if rn.tryAdmit(size) {
		return nil
	}
	from := rn.sender()
	if from == transfer.Ordinary {
		select {
		case rn.turn <- struct{}{}:
			defer func() { <-rn.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	tick := time.Tick(rn.machine.TickInterval())
	for {
		retry, err := rn.admit(size, from)
		if retry == nil {
			return err
		}
		select {
		case <-retry:
		case <-tick:
		case <-rn.conn.ctx.Done():
			return nil // the send reports why the session has ended
		case <-ctx.Done():
			rn.mu.Lock()
			defer rn.mu.Unlock()
			rn.machine.AbandonWait(from)
			return ctx.Err()
		}
	}
}

// sender returns the part of the program that has made the current call.
func (rn *runner) sender() transfer.Sender {
	switch {
	case !isInCallback():
		return transfer.Ordinary
	case goroutineName() == rn.goroutine:
		return transfer.Callback
	default:
		return transfer.OtherCallback
	}
}

// goroutineName identifies the current goroutine by the start of its stack trace, such as "goroutine 7 ".
func goroutineName() string {
	var trace [32]byte
	name, _, _ := bytes.Cut(trace[:runtime.Stack(trace[:], false)], []byte("["))
	return string(name)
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
