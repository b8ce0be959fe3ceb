// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

// limiter bounds the connections of one or several listeners. At the bound, a new connection replaces the one that has
// been idle for longest. A connection is busy while the server works on a permitted request, and idle otherwise. So
// strangers who only connect cannot keep operators out. If none is idle, it replaces one that waits for its client.
type limiter struct {
	mu    sync.Mutex
	most  int
	conns []*limitedConn // the longest idle first
}

// limitedConn is a connection that a limiter counts.
type limitedConn struct {
	net.Conn
	in   *limiter
	busy int // requests that are served; guarded by the limiter

	yields atomic.Bool // the server streams events, or waits until the client sends or reads data
}

// add counts c. It returns the connection that must be closed for it, or nil. If the server works for all others,
// it returns c itself.
func (l *limiter) add(c *limitedConn) (out *limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	if len(l.conns) <= l.most {
		return nil
	}
	others := l.conns[:len(l.conns)-1]
	i := slices.IndexFunc(others, func(x *limitedConn) bool { return x.busy == 0 })
	if i < 0 {
		i = slices.IndexFunc(others, func(x *limitedConn) bool { return x.yields.Load() })
	}
	if i < 0 {
		return c
	}
	return others[i]
}

// remove removes c, and reports whether it was counted. The caller holds l.mu.
func (l *limiter) remove(c *limitedConn) bool {
	i := slices.Index(l.conns, c)
	if i < 0 {
		return false
	}
	l.conns = slices.Delete(l.conns, i, i+1)
	return true
}

// serve marks c as busy with a request until done is called, and then as idle. c may be nil.
func (c *limitedConn) serve() (done func()) {
	if c == nil {
		return func() {}
	}
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.busy++
	return func() {
		c.in.mu.Lock()
		defer c.in.mu.Unlock()
		if c.busy--; c.in.remove(c) {
			c.in.conns = append(c.in.conns, c)
		}
	}
}

// yield lets a new connection replace c until done is called. c may be nil.
func (c *limitedConn) yield() (done func()) {
	if c == nil {
		return func() {}
	}
	c.yields.Store(true)
	return func() { c.yields.Store(false) }
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	c.in.mu.Lock()
	c.in.remove(c)
	c.in.mu.Unlock()
	return c.Conn.Close()
}

// limited is a listener with a limiter for its connections.
type limited struct {
	net.Listener
	by *limiter
}

// Accept implements net.Listener.
func (l *limited) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &limitedConn{Conn: conn, in: l.by}
		out := l.by.add(c)
		if out != nil {
			out.Close()
		}
		if out != c {
			return c, nil
		}
	}
}
