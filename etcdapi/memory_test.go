// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A goroutine that waits for a socket stops virtual time, so a virtual rig has its connections in memory. net.Pipe has
// no buffer, which clients need if they write before they read. In gRPC's bufconn, an old deadline can still expire
// after its replacement, and net/http replaces one after each request.

// memoryBuffer is the number of bytes that a connection buffers in each direction.
const memoryBuffer = 256 << 10

// memoryListeners counts the listeners in memory.
var memoryListeners atomic.Uint32

// A memoryListener is a net.Listener without a socket.
type memoryListener struct {
	addr     *net.TCPAddr
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

// newMemoryListener returns a listener with a port of its own, because tests find a server by its URL. The system gives
// no real listener a port below 1024 unless it asks for one.
func newMemoryListener() *memoryListener {
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1 + int(memoryListeners.Add(1)%1023)}
	return &memoryListener{addr: addr, accepted: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *memoryListener) Addr() net.Addr { return l.addr }

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// dial connects to the listener, whatever the address is.
func (l *memoryListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	up := newFlow()
	down := newFlow()
	select {
	case l.accepted <- &memoryConn{addr: l.addr, in: up, out: down}:
		return &memoryConn{addr: l.addr, in: down, out: up}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A flow is one direction of a connection.
type flow struct {
	mu             sync.Mutex
	changed        sync.Cond
	buffer         bytes.Buffer
	reader, writer flowEnd
}

// A flowEnd is the state of the reader or the writer of a flow.
type flowEnd struct {
	isClosed bool
	deadline time.Time // zero: none
}

func newFlow() *flow {
	f := &flow{}
	f.changed.L = &f.mu
	return f
}

// change changes the flow under its lock, and wakes both ends.
func (f *flow) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
	f.changed.Broadcast()
}

// await waits until an end is ready, is closed, or has reached its deadline. The caller holds the lock.
func (f *flow) await(e *flowEnd, isReady func() bool) error {
	for {
		switch {
		case e.isClosed:
			return net.ErrClosed
		case !e.deadline.IsZero() && time.Until(e.deadline) <= 0:
			return os.ErrDeadlineExceeded
		case isReady():
			return nil
		}
		f.changed.Wait()
	}
}

func (f *flow) setDeadline(e *flowEnd, deadline time.Time) {
	f.change(func() { e.deadline = deadline })
	if !deadline.IsZero() {
		time.AfterFunc(time.Until(deadline), func() { f.change(func() {}) })
	}
}

// A memoryConn is one end of a connection in memory. Both ends have the address of the listener.
type memoryConn struct {
	addr    net.Addr
	in, out *flow
}

func (c *memoryConn) LocalAddr() net.Addr  { return c.addr }
func (c *memoryConn) RemoteAddr() net.Addr { return c.addr }

func (c *memoryConn) Read(b []byte) (int, error) {
	f := c.in
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.await(&f.reader, func() bool { return f.buffer.Len() > 0 || f.writer.isClosed })
	if err != nil {
		return 0, err
	}
	f.changed.Broadcast()
	return f.buffer.Read(b) // an empty buffer returns io.EOF
}

func (c *memoryConn) Write(b []byte) (written int, err error) {
	f := c.out
	f.mu.Lock()
	defer f.mu.Unlock()
	for written < len(b) {
		err = f.await(&f.writer, func() bool { return f.buffer.Len() < memoryBuffer || f.reader.isClosed })
		if err != nil {
			return written, err
		}
		if f.reader.isClosed {
			return written, io.ErrClosedPipe
		}
		n := min(len(b)-written, memoryBuffer-f.buffer.Len())
		f.buffer.Write(b[written : written+n])
		written += n
		f.changed.Broadcast()
	}
	return written, nil
}

func (c *memoryConn) Close() error {
	c.in.change(func() { c.in.reader.isClosed = true })
	c.out.change(func() { c.out.writer.isClosed = true })
	return nil
}

func (c *memoryConn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *memoryConn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(&c.in.reader, t)
	return nil
}

func (c *memoryConn) SetWriteDeadline(t time.Time) error {
	c.out.setDeadline(&c.out.writer, t)
	return nil
}
