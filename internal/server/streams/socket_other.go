// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package streams

import (
	"bytes"
	"io"
	"net"
)

// Other systems have no poller: goroutines read and write all streams.
type (
	poller struct{}
	socket struct{}
)

func (*Transport) adopt(*inbound) bool          { return false }
func (*Transport) poll(batches []batch) []batch { return batches }
func (*Transport) postpone(*inbound)            { panic("a postponed stream without a poller") }
func (*Transport) readSocket(*inbound) batch    { panic("a socket without a poller") }

func shortenTimers(*conn)                        {}
func directWriter(*net.TCPConn) func([]byte) int { return nil }

// peek waits for the first byte of a connection. whole still has that byte.
func peek(c net.Conn) (first byte, whole net.Conn, err error) {
	b := make([]byte, 1)
	_, err = io.ReadFull(c, b)
	tcp := c.(*net.TCPConn)
	return b[0], &peeked{tcp, tcp, io.MultiReader(bytes.NewReader(b), c)}, err
}

// peeked is a TCP connection whose first byte is read again.
type peeked struct {
	net.Conn
	tcpOptions
	reader io.Reader
}

// tcpOptions has the methods of TCP that the session of a client needs.
type tcpOptions interface {
	SetKeepAliveConfig(net.KeepAliveConfig) error
	CloseWrite() error
}

func (c *peeked) Read(b []byte) (int, error) { return c.reader.Read(b) }
