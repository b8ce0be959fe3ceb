// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/shared/inbox"
)

// Join asks the daemon to add this session to a group. It returns when the request is in the send buffer. The join
// has taken effect when the session receives a [View] of the group. If the access rules refuse it, the session
// receives a [Rejected] instead. Joining a group twice has no effect.
//
// A group name has 1 to 31 characters from '$' to '~' in ASCII. In the Evensong protocol it has 1 to 255 bytes of
// UTF-8, without control characters and '#'.
func (c *Conn) Join(ctx context.Context, group string) error {
	return c.groupRequest(ctx, "join", group, frame.AppendJoin, frame.AppendNativeJoin)
}

// Leave asks the daemon to remove this session from a group. It returns when the request is in the send buffer. The
// event [SelfLeave] confirms the leave. Leaving a group without being a member has no effect.
func (c *Conn) Leave(ctx context.Context, group string) error {
	return c.groupRequest(ctx, "leave", group, frame.AppendLeave, frame.AppendNativeLeave)
}

// groupRequest sends a join or leave with the encoder for the session's protocol.
func (c *Conn) groupRequest(ctx context.Context, verb, group string,
	compat func(dst []byte, private, group string) []byte, native func(dst []byte, request uint32, group string) []byte,
) error {
	if err := c.checkGroup(group); err != nil {
		err.Op = verb + " " + strconv.Quote(group)
		return err
	}
	buf, err := c.out.begin(ctx, frame.CommandSize)
	if err != nil {
		return wrap(verb+" "+strconv.Quote(group), err)
	}
	if c.native != nil {
		c.out.commit(native(buf, 0, group)) // number zero asks for no answer
	} else {
		c.out.commit(compat(buf, c.privateGroup, group))
	}
	return nil
}

// Send sends data to all members of a group, as an [Agreed] message of type 0. It is the short form of
// [Conn.Multicast].
func (c *Conn) Send(ctx context.Context, group string, data []byte) error {
	return c.Multicast(ctx, Agreed, 0, data, group)
}

// Multicast sends a message to all members of one or several groups. A destination can also be the private group of a
// session. The sender need not be a member. A receiver gets one copy, even if it is a member of several destinations.
// messType is a tag for the receiving program. The data may be empty. Multicast copies it.
//
// Multicast returns when the message is in the send buffer, and blocks only while that is full. An error means that the
// message was not sent. After a nil error the message is sent even if ctx ends. To know that the daemons have delivered
// a message, use [Conn.MulticastAcked], or join the group and wait for the message. Messages from one goroutine keep
// their order.
//
// A message can have up to [MaxGroups] destinations. A Spread daemon silently drops messages with more than
// [MaxGroupsEverywhere].
//
// Package vsync has another order of arguments, because its messages have one group. Send is the same in both.
func (c *Conn) Multicast(ctx context.Context, service Service, messType int16, data []byte, groups ...string) error {
	one := [1][]byte{data}
	return c.MulticastParts(ctx, service, messType, one[:], groups...)
}

// MulticastParts is like Multicast, but joins several pieces of data into one message.
func (c *Conn) MulticastParts(ctx context.Context, service Service, messType int16, parts [][]byte, groups ...string) error {
	dataBytes := 0
	for _, p := range parts {
		dataBytes += len(p)
	}
	if err := c.checkMulticast(service, dataBytes, groups); err != nil {
		err.Op = multicastOp(groups)
		return err
	}
	if c.native != nil {
		return c.nativeMulticast(ctx, service, messType, parts, dataBytes, groups)
	}
	buf, err := c.out.begin(ctx, frame.MulticastSize(len(groups), dataBytes))
	if err != nil {
		return wrap(multicastOp(groups), err)
	}
	c.out.commit(frame.AppendMulticast(buf, c.privateGroup, frame.Type(service), messType, groups, parts...))
	return nil
}

// nativeMulticast sends a message in the Evensong protocol. The caller has checked the arguments.
func (c *Conn) nativeMulticast(ctx context.Context, service Service, messType int16, parts [][]byte, dataBytes int, groups []string) error {
	var data []byte
	if len(parts) == 1 {
		data = parts[0]
	} else {
		data = slices.Concat(parts...)
	}
	buf, err := c.out.begin(ctx, frame.NativeMulticastSize(groups, dataBytes))
	if err != nil {
		return wrap(multicastOp(groups), err)
	}
	c.out.commit(frame.AppendNativeMulticast(buf, c.native.nextStream(), 0, frame.Type(service), frame.NewHint(messType, hostOrder), groups, data))
	return nil
}

func multicastOp(groups []string) string {
	switch len(groups) {
	case 0:
		return "multicast"
	case 1:
		return "multicast to " + strconv.Quote(groups[0])
	}
	return fmt.Sprintf("multicast to %q and %d more", groups[0], len(groups)-1)
}

func (c *Conn) checkMulticast(service Service, dataBytes int, groups []string) *Error {
	if !service.Valid() {
		return &Error{Code: ErrIllegalService, Detail: fmt.Sprintf("service %v: use exactly one of the six levels, optionally with SelfDiscard", service)}
	}
	if len(groups) == 0 {
		return &Error{Code: ErrIllegalGroup, Detail: "no destination; name at least one group"}
	}
	if c.native != nil {
		return c.checkNativeMulticast(dataBytes, groups)
	}
	if len(groups) > MaxGroups {
		return &Error{Code: ErrIllegalGroup, Detail: fmt.Sprintf("%d destinations; use at most %d", len(groups), MaxGroups)}
	}
	for _, g := range groups {
		if err := checkDestination(g); err != nil {
			return err
		}
	}
	if n := dataBytes + frame.NameSize*len(groups); n > c.opts.maxMessage {
		return &Error{Code: ErrMessageTooLong, Detail: fmt.Sprintf("%d bytes including the destinations; at most %d are allowed", n, c.opts.maxMessage)}
	}
	return nil
}

// checkNativeMulticast applies the limits that the daemon announced. Any name that fits is a legal destination, even if
// no group has it.
func (c *Conn) checkNativeMulticast(dataBytes int, groups []string) *Error {
	w := &c.native.welcome
	if len(groups) > int(w.GroupsLimit) {
		return &Error{Code: ErrIllegalGroup, Detail: fmt.Sprintf("%d destinations; use at most %d", len(groups), w.GroupsLimit)}
	}
	for _, g := range groups {
		if len(g) == 0 || len(g) > frame.MaxNativeName {
			return &Error{Code: ErrIllegalGroup, Detail: fmt.Sprintf("destination %.40q has %d bytes; use 1 to %d", g, len(g), frame.MaxNativeName)}
		}
	}
	if dataBytes > int(w.MessageLimit) {
		return &Error{Code: ErrMessageTooLong, Detail: fmt.Sprintf("%d bytes; at most %d are allowed", dataBytes, w.MessageLimit)}
	}
	return nil
}

// Flush waits until all messages accepted before the call are written to the connection. It does not wait for the
// daemon.
func (c *Conn) Flush(ctx context.Context) error {
	if err := c.out.flush(ctx); err != nil {
		return wrap("flush", err)
	}
	return nil
}

// outbox collects encoded frames for the writer goroutine. During one write the next batch grows. So many small
// messages share a system call, and a single one is not delayed.
type outbox struct {
	limit int
	// turn is held by the one sender that may wait for space. Other senders wait for turn, in order.
	turn chan struct{}
	// wake tells the writer that buf is not empty or that finished or err is set.
	wake chan struct{}
	// direct writes as many bytes as the socket accepts without waiting, and returns their number. It is nil if the
	// system cannot do that.
	direct func([]byte) int

	mu sync.Mutex
	// buf holds frames not yet given to the writer, spare the writer's previous buffer for reuse.
	buf, spare []byte
	// progress is closed at every step of the writer. It is nil while no caller waits.
	progress chan struct{}
	// accepted and written count bytes since the start.
	accepted, written uint64
	// idle means that the writer waits for frames, pausedAt when it, or a sender, wrote last.
	idle     bool
	pausedAt time.Time
	// held is the number of bytes at the end of buf that extend has added. The writer was not woken for them.
	held int
	// gaps are the places before the unwritten pieces of large updates, counted like accepted. The writer inserts the
	// frames in urgent at the next one.
	gaps   []uint64
	urgent []byte
	// finished means that the outbox accepts no more frames. The writer still writes the frames in buf.
	finished bool
	// err is the reason why the writer has stopped. It is set once.
	err error
}

// directPause is the minimum time since the last write for a sender to write its frame itself. That saves waking the
// writer. It equals the time of a write and two wake-ups. Faster frames are cheaper in batches.
const directPause = 30 * time.Microsecond

func (o *outbox) init(limit int, direct func([]byte) int) {
	o.limit, o.direct = limit, direct
	o.turn = make(chan struct{}, 1)
	o.wake = make(chan struct{}, 1)
}

// begin waits until there is space for a frame of the given size. It returns the buffer to append the frame to, and
// keeps the outbox locked until commit. After an error the outbox is not locked.
func (o *outbox) begin(ctx context.Context, bytes int) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	select {
	case o.turn <- struct{}{}:
	default:
		select {
		case o.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	o.mu.Lock()
	for {
		err := o.refusal()
		if err == nil && (len(o.buf) == 0 || len(o.buf)+bytes <= o.limit) {
			return o.buf, nil
		}
		if err == nil {
			err = o.await(ctx)
		}
		if err != nil {
			o.mu.Unlock()
			<-o.turn
			return nil, err
		}
	}
}

// commit stores the buffer of begin with the appended frame, and unlocks the outbox.
func (o *outbox) commit(buf []byte) {
	left := o.accept(buf)
	o.mu.Unlock()
	<-o.turn
	if left {
		inbox.Wake(o.wake)
	}
}

// push appends frames at once, even if the buffer is full or other senders wait. After the end of the session it does
// nothing.
func (o *outbox) push(f func(buf []byte) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refusal() == nil && o.accept(f(o.buf)) {
		inbox.Wake(o.wake)
	}
}

// extend is like push, but starts no write. f also gets the number of bytes that have left the buffer.
func (o *outbox) extend(f func(buf []byte, sent uint64) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refusal() != nil {
		return
	}
	before := len(o.buf)
	o.buf = f(o.buf, o.accepted-uint64(before))
	o.accepted += uint64(len(o.buf) - before)
	o.held += len(o.buf) - before
}

// accept stores the buffer with the appended frames. If the writer is idle, accept writes them itself. It reports
// whether bytes remain for the writer. The caller holds the lock.
func (o *outbox) accept(buf []byte) (left bool) {
	alone := len(o.buf) == o.held && len(buf) > 0
	o.held = 0
	o.accepted += uint64(len(buf) - len(o.buf))
	o.buf = buf
	if alone && o.idle && o.direct != nil && time.Since(o.pausedAt) >= directPause {
		n := o.direct(buf)
		o.written += uint64(n)
		o.buf = buf[:copy(buf, buf[n:])] // the rest is the writer's, and so is any error
		o.pausedAt = time.Now()
		for len(o.gaps) > 0 && o.gaps[0] < o.written {
			o.gaps = o.gaps[1:]
		}
	}
	return len(o.buf) > 0
}

// hurry appends frames at once, even if the buffer is full, and returns the number of bytes accepted so far. f receives
// that number and may append nothing. After the end of the session hurry does nothing.
func (o *outbox) hurry(f func(buf []byte, accepted uint64) []byte) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refusal() != nil {
		return o.accepted
	}
	before := len(o.buf)
	o.buf = f(o.buf, o.accepted)
	o.accepted += uint64(len(o.buf) - before)
	o.held = 0
	inbox.Wake(o.wake)
	return o.accepted
}

// refusal returns the reason why the outbox accepts no frames, or nil. The caller holds the lock.
func (o *outbox) refusal() error {
	if o.finished {
		return errClosed
	}
	return o.err
}

// await unlocks the outbox until the writer has made progress or ctx ends, and locks it again.
func (o *outbox) await(ctx context.Context) error {
	if o.progress == nil {
		o.progress = make(chan struct{})
	}
	step := o.progress
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-step:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// step wakes all callers of await. The caller holds the lock.
func (o *outbox) step() {
	if o.progress != nil {
		close(o.progress)
		o.progress = nil
	}
}

func (o *outbox) flush(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for target := o.accepted; o.written < target; {
		if o.err != nil {
			return o.err
		}
		if err := o.await(ctx); err != nil {
			return err
		}
	}
	return o.refusal()
}

// finish appends a last frame, even if the buffer is full. The outbox accepts no frames afterwards. finish returns
// false if the session was lost before.
func (o *outbox) finish(encode func([]byte) []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.finished = true
	o.step()
	inbox.Wake(o.wake)
	if o.err != nil {
		return false
	}
	before := len(o.buf)
	o.buf = encode(o.buf)
	o.accepted += uint64(len(o.buf) - before)
	return true
}

// fail stops the writer. The first error stays.
func (o *outbox) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = cmp.Or(o.err, err)
	o.step()
	inbox.Wake(o.wake)
}

func (o *outbox) failure() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// unwritten reports whether accepted frames were not written.
func (o *outbox) unwritten() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.written < o.accepted
}

// take waits for frames and returns them to the writer. The writer passes its previous buffer for reuse. The result is
// false when the writer must end.
func (o *outbox) take(previous []byte) ([]byte, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.written += uint64(len(previous))
	o.spare = previous[:0]
	if len(previous) > 0 {
		o.step()
		o.pausedAt = time.Now()
	}
	o.idle = true
	for len(o.buf) == 0 && !o.finished && o.err == nil {
		o.mu.Unlock()
		<-o.wake
		o.mu.Lock()
	}
	o.idle = false
	if len(o.buf) == 0 || o.err != nil {
		return nil, false
	}
	full := o.buf
	o.buf = o.spare
	o.held = 0
	o.step() // there is space again
	return full, true
}

// directWriter returns a function that writes as many bytes as nc accepts without waiting, and returns their number. It
// is nil if nc cannot do that. The function reports no error, because the next normal write does.
func directWriter(nc net.Conn) func([]byte) int {
	if pipe, ok := nc.(interface{ WriteNow([]byte) int }); ok { // to an embedded daemon
		return pipe.WriteNow
	}
	return socketWriter(nc)
}

// writeLoop is the writer goroutine.
func (c *Conn) writeLoop() {
	defer close(c.writerDone)
	var buf []byte
	direct := directWriter(c.nc)
	write := func(b []byte) (err error) {
		if direct != nil && len(b) > 0 {
			b = b[direct(b):]
		}
		if len(b) > 0 {
			_, err = c.nc.Write(b)
		}
		return err
	}
	for {
		var ok bool
		if buf, ok = c.out.take(buf); !ok {
			return
		}
		if err := c.out.writeBatch(buf, write); err != nil {
			c.out.fail(&Error{Code: ErrLost, Detail: "writing to the daemon", Err: err})
			// Read the last frames from the daemon for a short time. The session must end even if the daemon keeps its
			// side open.
			_ = c.nc.SetReadDeadline(time.Now().Add(lastWordsTimeout)) // it fails only after the reader's end
			return
		}
	}
}
