// SPDX-License-Identifier: Apache-2.0

// Package tlsgate limits how many TLS handshakes compute at once. Handshakes need much CPU time, and Go lets a
// goroutine run for milliseconds before it runs another one. So a crowd of them would delay the event loop.
package tlsgate

import (
	"crypto/tls"
	"net"
	"runtime"
)

// A Gate has a place for each handshake that may compute.
type Gate chan struct{}

// New returns a gate that reserves a processor for the loop, except if there is only one.
func New() Gate { return make(Gate, max(runtime.GOMAXPROCS(0)-1, 1)) }

// Wrap returns the connection to put below TLS.
func (g Gate) Wrap(c net.Conn) *Conn { return &Conn{Conn: c, gate: g} }

// Conn is a connection below TLS. Its handshake holds a place, and returns it while it waits for the peer.
type Conn struct {
	net.Conn
	gate   Gate
	inside bool // the handshake is under way; belongs to the goroutine that runs it
}

// Handshake runs the handshake of the TLS above c.
func (c *Conn) Handshake(above *tls.Conn) error {
	c.gate <- struct{}{}
	c.inside = true
	err := above.Handshake()
	c.inside = false
	<-c.gate
	return err
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if c.inside {
		<-c.gate
		defer func() { c.gate <- struct{}{} }()
	}
	return c.Conn.Read(b)
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if c.inside {
		<-c.gate
		defer func() { c.gate <- struct{}{} }()
	}
	return c.Conn.Write(b)
}
