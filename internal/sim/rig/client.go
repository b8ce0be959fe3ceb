// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"net"
	"syscall"
	"time"

	"evensong/internal/server/setup"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/shm"
	"evensong/internal/sim/network"
)

// clientPort is the TCP port of AdmitClients.
const clientPort = 4804

// AdmitClients lets programs on other hosts connect to a daemon, so that they can fail over to it. Call it after Attach.
func (h *Host) AdmitClients(c *setup.Config) {
	h.Locked(func() { c.Listener = h.listen(clientPort) })
}

// DialDaemon is the dial function of a program on this host. A Unix socket leads to the host's own daemon. The result
// is a [Conn].
func (h *Host) DialDaemon(ctx context.Context, kind, address string) (net.Conn, error) {
	if kind != "unix" {
		conn, err := h.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return Conn{Conn: conn}, nil
	}
	daemon := h.Daemon()
	if daemon == nil {
		return nil, syscall.ECONNREFUSED
	}
	page, err := daemon.Page(ctx)
	if err != nil {
		return nil, err
	}
	conn, err := daemon.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return Conn{conn, page}, nil
}

// A Conn connects a program to a daemon. A wrapper that embeds it keeps the daemon's page for lease reads.
type Conn struct {
	net.Conn
	page *shm.Reader // nil: the connection is no Unix socket
}

var _ inproc.VirtualConn = Conn{}

// Read takes time, so that the clock advances for a program that polls its daemon.
func (c Conn) Read(b []byte) (int, error) {
	defer time.Sleep(network.LocalTime / 2)
	return c.Conn.Read(b)
}

// Page implements [inproc.VirtualConn].
func (c Conn) Page() *shm.Reader { return c.page }

// AdmitRead implements [inproc.VirtualConn]. A program must sleep between lease reads, which take no time.
func (Conn) AdmitRead() bool { return true }
