// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// patience is the time without a sign after which the dialer resets a stream. It asks for one every pingInterval
	// (STR-5).
	patience     = 2 * time.Second
	pingInterval = 500 * time.Millisecond
	// queueBytes may wait for one stream. The first ownBytes are exempt from RingConfig.QueueBytes, so that stalled
	// streams cannot take the space of the others (STR-7).
	queueBytes = 4 << 20
	ownBytes   = 256 << 10
)

// outbound is the dialer's end of a stream. Its queue can begin inside a frame or a record of TLS, so it ends with the
// stream.
type outbound struct {
	*conn
	t          *Transport
	hasCarried atomic.Bool      // a datagram, besides empty frames
	queued     atomic.Int64     // bytes in queue, and in the write under way
	filled     chan struct{}    // capacity for one: queue has bytes
	writeNow   func([]byte) int // writes as much as the kernel takes at once; nil: each write may wait

	mu        sync.Mutex
	queue     []byte
	isWriting bool // earlier bytes are on their way to the connection
	hasEnded  bool
}

func newOutbound(t *Transport, c *conn) *outbound {
	out := &outbound{conn: c, t: t, filled: make(chan struct{}, 1)}
	shortenTimers(c)
	if tcp, ok := c.raw.(*net.TCPConn); ok {
		out.writeNow = directWriter(tcp)
	}
	c.below.writer = out
	return out
}

func (o *outbound) isFull() bool {
	queued := o.queued.Load()
	return queued >= queueBytes || (queued >= ownBytes && o.t.queued.Load() >= int64(o.t.cfg.QueueBytes))
}

// send sends complete frames without waiting.
func (o *outbound) send(frames []byte) {
	if o.tls != nil {
		_, _ = o.tls.Write(frames) // it calls Write for each record; the reader of signs finds a broken connection
		frames = nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.writeNow == nil || o.isWriting:
	case len(o.queue) > 0:
		o.t.cfg.Stats.SendCalls.Add(1)
		n := o.writeNow(o.queue)
		o.count(-n)
		o.queue = o.queue[:copy(o.queue, o.queue[n:])]
		if len(o.queue) == 0 {
			o.queue = emptied(o.queue)
		}
	case len(frames) > 0:
		o.t.cfg.Stats.SendCalls.Add(1)
		frames = frames[o.writeNow(frames):]
	}
	o.enqueue(frames)
	if len(o.queue) > 0 {
		notify(o.filled)
	}
}

// Write queues the records of TLS. The next call of send passes them on.
func (o *outbound) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.enqueue(b)
	return len(b), nil
}

func (o *outbound) enqueue(b []byte) {
	if len(b) > 0 && !o.hasEnded {
		o.queue = append(o.queue, b...)
		o.count(len(b))
	}
}

func (o *outbound) count(bytes int) {
	if !o.hasEnded {
		o.queued.Add(int64(bytes))
		o.t.queued.Add(int64(bytes))
	}
}

// discard frees the queue of a stream that has ended.
func (o *outbound) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count(-int(o.queued.Load()))
	o.queue, o.hasEnded = nil, true
}

// run asks for signs until the stream ends. It never waits for the connection, so a Write that hangs cannot keep the
// link from another dial.
func (o *outbound) run() {
	watchdog := time.AfterFunc(patience, func() { o.reset(errSilent) })
	defer watchdog.Stop()
	o.t.port.run(func() { o.readSigns(watchdog) })
	o.t.port.run(o.writeAll)
	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	for {
		select {
		case <-ping.C:
			o.send(emptyFrame)
		case <-o.ctx.Done():
			return
		}
	}
}

func (o *outbound) readSigns(watchdog *time.Timer) {
	signs := make([]byte, 64)
	for {
		_, err := o.plaintext().Read(signs)
		if err != nil {
			o.fail(err)
			return
		}
		watchdog.Reset(patience)
	}
}

// writeAll writes the bytes that send has left in the queue.
func (o *outbound) writeAll() {
	var b []byte
	for o.ctx.Err() == nil {
		o.mu.Lock()
		o.count(-len(b))
		b, o.queue = o.queue, emptied(b)
		o.isWriting = len(b) > 0
		o.mu.Unlock()
		if len(b) == 0 {
			select {
			case <-o.filled:
			case <-o.ctx.Done():
			}
			continue
		}
		o.t.cfg.Stats.SendCalls.Add(1)
		_, err := o.raw.Write(b)
		if err != nil {
			o.fail(err)
		}
	}
}
