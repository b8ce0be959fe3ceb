// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/netip"
)

// A conn is a connection between two daemons. Its context ends with it: a tunnel may ignore deadlines, so timers end
// the context, which closes the connection (STR-5).
type conn struct {
	ctx  context.Context
	fail context.CancelCauseFunc

	raw     net.Conn
	keep    func() bool // spares raw from the end of ctx; false: it is too late
	below   below
	tls     *tls.Conn // above below; nil: without TLS
	isNamed bool      // the answer has a host name
}

// below is the connection under TLS. After the hello, a stream replaces its reads or writes by some that never wait.
type below struct {
	net.Conn
	reader io.Reader
	writer io.Writer
}

func (b *below) Read(p []byte) (int, error)  { return b.reader.Read(p) }
func (b *below) Write(p []byte) (int, error) { return b.writer.Write(p) }

func newConn(parent context.Context, raw net.Conn) *conn {
	c := &conn{raw: raw, below: below{raw, raw, raw}}
	c.ctx, c.fail = context.WithCancelCause(parent)
	c.keep = context.AfterFunc(c.ctx, func() { _ = raw.Close() })
	return c
}

// plaintext returns the layer that carries hellos, frames and signs.
func (c *conn) plaintext() io.ReadWriter {
	if c.tls != nil {
		return c.tls
	}
	return &c.below
}

// tcp returns the TCP connection, also below the program's own TLS. It is nil for a tunnel.
func (c *conn) tcp() *net.TCPConn {
	raw := c.raw
	if wrapper, ok := raw.(interface{ NetConn() net.Conn }); ok {
		raw = wrapper.NetConn()
	}
	tcp, _ := raw.(*net.TCPConn)
	return tcp
}

// reset ends the connection, and keeps the kernel from delivering its old datagrams later.
func (c *conn) reset(cause error) {
	if tcp := c.tcp(); tcp != nil {
		_ = tcp.SetLinger(0)
		defer tcp.Close() // the Close of the program's TLS would first wait to send an alert
	}
	c.fail(cause)
}

// ipOf returns the IP address in a. It is invalid if there is none.
func ipOf(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	parsed, _ := netip.ParseAddrPort(a.String())
	return parsed.Addr().Unmap()
}
