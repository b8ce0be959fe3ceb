// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
)

// peer identifies the client of a connection.
type peer struct {
	unix bool
	// known says that the system has identified the peer: uid and pid.
	known    bool
	uid, pid int
	remote   string // of TCP
	token    string // name of the token, after the peer has sent it
	daemon   string // another daemon, whose operator the peer is; remote identifies the operator
	rights   rights // set when the peer is identified
	conn     *limitedConn
	// mounted has the tokens of the mounted handler that got the request. It is nil at the daemon's own listeners.
	mounted *Tokens
	guard   *guard // nil if mounted is nil
}

// evict ends the request of a peer that is too slow.
func (p *peer) evict() {
	if p.conn != nil {
		p.conn.Close()
	}
	if p.guard != nil {
		p.guard.evict()
	}
}

// String returns the peer for the audit.
func (p *peer) String() string {
	switch {
	case p.daemon != "":
		return fmt.Sprintf("%s at daemon %s", p.remote, p.daemon)
	case p.unix && p.known:
		return fmt.Sprintf("uid %d, process %d", p.uid, p.pid)
	case p.unix:
		return "a process on this machine"
	case p.token != "":
		return fmt.Sprintf("token %s from %s", p.token, p.remote)
	}
	return p.remote
}

// isOwner reports whether a peer on the Unix socket may use it: the daemon's own user and root. If the system does not
// identify the peer, only the permissions of the socket's file decide.
func (p *peer) isOwner() bool { return !p.known || p.uid == 0 || p.uid == os.Geteuid() }

// isLocal reports whether the peer has the rights of the Unix socket. It uses that socket, or a mounted handler.
func (p *peer) isLocal() bool { return p.unix || p.mounted != nil }

type peerKey struct{}

// withPeer adds the peer of a new connection to its context.
func withPeer(ctx context.Context, c net.Conn) context.Context {
	p := &peer{remote: c.RemoteAddr().String()}
	if t, ok := c.(*tls.Conn); ok {
		c = t.NetConn()
	}
	if l, ok := c.(*limitedConn); ok {
		p.conn, c = l, l.Conn
	}
	if u, ok := c.(*net.UnixConn); ok {
		p.unix = true
		p.uid, p.pid, p.known = credentials(u)
	}
	return context.WithValue(ctx, peerKey{}, p)
}

// peerOf returns the sender of r. It is a copy, so that a token counts for its request only.
func peerOf(r *http.Request) *peer {
	if p, ok := r.Context().Value(peerKey{}).(*peer); ok {
		q := *p
		return &q
	}
	return &peer{remote: r.RemoteAddr}
}
