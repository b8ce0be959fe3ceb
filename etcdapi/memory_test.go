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

	"evensong/internal/server/setup"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testport"
)

// A goroutine that waits for a socket stops virtual time, so a virtual rig has its connections in memory. net.Pipe has
// no buffer, which clients need if they write before they read. In gRPC's bufconn, an old deadline can still expire
// after its replacement, and net/http replaces one after each request.

// memoryBuffer is the number of bytes that a connection buffers in each direction.
const memoryBuffer = 256 << 10

// memoryListeners counts the listeners in memory.
var memoryListeners atomic.Uint32

// A memoryListener is a net.Listener without a socket.
type memoryListener struct{ *testport.Listener }

// newMemoryListener returns a listener with a port of its own, because tests find a server by its URL. The system gives
// no real listener a port below 1024 unless it asks for one.
func newMemoryListener() *memoryListener {
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1 + int(memoryListeners.Add(1)%1023)}
	return &memoryListener{testport.InMemory(addr)}
}

// attach makes the listener the port of a daemon.
func (l *memoryListener) attach(c *setup.Config) {
	c.ListenEtcd = func(string, string) (net.Listener, error) { return l, nil }
}

// dial connects to the listener, whatever the address is.
func (l *memoryListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := &memoryConn{addr: l.Addr()}, &memoryConn{addr: l.Addr()}
	near.peer, far.peer = far, near
	near.Changed.L = new(sync.Mutex)
	far.Changed.L = near.Changed.L
	return l.Offer(ctx, near, far)
}

// A memoryConn is one end of a connection in memory. Both ends have the address of the listener, and one lock.
type memoryConn struct {
	network.Endpoint
	addr   net.Addr
	peer   *memoryConn
	unread bytes.Buffer
}

func (c *memoryConn) LocalAddr() net.Addr  { return c.addr }
func (c *memoryConn) RemoteAddr() net.Addr { return c.addr }

func (c *memoryConn) Read(b []byte) (int, error) {
	c.Changed.L.Lock()
	defer c.Changed.L.Unlock()
	for ; ; c.Changed.Wait() {
		switch {
		case c.Closed:
			return 0, net.ErrClosed
		case c.Reads.Passed():
			return 0, os.ErrDeadlineExceeded
		case c.unread.Len() > 0 || c.peer.Closed:
			c.peer.Changed.Broadcast()
			return c.unread.Read(b) // an empty buffer returns io.EOF
		}
	}
}

func (c *memoryConn) Write(b []byte) (written int, err error) {
	c.Changed.L.Lock()
	defer c.Changed.L.Unlock()
	for written < len(b) {
		n := min(len(b)-written, memoryBuffer-c.peer.unread.Len())
		switch {
		case c.Closed:
			return written, net.ErrClosed
		case c.Writes.Passed():
			return written, os.ErrDeadlineExceeded
		case c.peer.Closed:
			return written, io.ErrClosedPipe
		case n == 0:
			c.Changed.Wait()
		default:
			c.peer.unread.Write(b[written : written+n])
			written += n
			c.peer.Changed.Broadcast()
		}
	}
	return written, nil
}

func (c *memoryConn) Close() error {
	c.Changed.L.Lock()
	defer c.Changed.L.Unlock()
	c.MarkClosed()
	c.peer.Changed.Broadcast()
	return nil
}
