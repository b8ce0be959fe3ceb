// SPDX-License-Identifier: Apache-2.0

package testport

import (
	"context"
	"net"
	"sync"
)

// A Listener is a port in memory. A goroutine that waits for a real socket would stop virtual time.
type Listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// InMemory returns a listener that reports addr as its address.
func InMemory(addr net.Addr) *Listener {
	return &Listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return l.addr }

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Offer waits until Accept has returned far, and then returns near, which is the other end of that connection.
func (l *Listener) Offer(ctx context.Context, near, far net.Conn) (net.Conn, error) {
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Dial connects to the listener by a [net.Pipe], whatever the address is.
func (l *Listener) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	return l.Offer(ctx, near, far)
}

// Connect is Dial for a listener that is known to accept.
func (l *Listener) Connect() net.Conn {
	near, far := net.Pipe()
	l.conns <- far
	return near
}
