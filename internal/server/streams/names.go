// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"crypto/sha256"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"sync"

	"evensong/internal/proto/packet"
)

// The protocols know a daemon by an address. If its IP address does not lead to it, they get a key in its place: an
// address that stands for its host name (JOIN-12).

// KeyOf returns the key for HOST:PORT.
func KeyOf(host string) netip.AddrPort {
	ip, sum := packet.HostKeys.Addr().As16(), sha256.Sum256([]byte(host))
	copy(ip[packet.HostKeys.Bits()/8:], sum[:])
	_, text, _ := net.SplitHostPort(host)
	port, _ := strconv.ParseUint(text, 10, 16) // a key with port 0 gets no datagram
	return netip.AddrPortFrom(netip.AddrFrom16(ip), uint16(port))
}

func sharedKeyOf(host string) netip.AddrPort { return KeyOf("*." + host) }

func isKey(a netip.AddrPort) bool { return packet.HostKeys.Contains(a.Addr()) }

var (
	errUnknownKey = &Error{FaultUnreachable, errors.New("the host name of that daemon is not known yet")}
	errOtherHost  = &Error{FaultUnreachable, errors.New("another daemon answers at that host name")}
	errMoved      = &Error{FaultUnreachable, errors.New("the daemon has moved to another address")}
)

// names has the host names of other daemons, by key or by announced address. At maxLinks entries, a new one replaces any
// other, and the next hello or roster brings that back.
type names struct {
	mu     sync.Mutex
	byAddr map[netip.AddrPort]string
}

// index drops the port of a key, because a service dials the port at which the daemon listens.
func index(a netip.AddrPort) netip.AddrPort {
	if isKey(a) {
		return netip.AddrPortFrom(a.Addr(), 0)
	}
	return a
}

func (n *names) add(a netip.AddrPort, host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.byAddr {
		if len(n.byAddr) < maxLinks {
			break
		}
		delete(n.byAddr, other)
	}
	n.byAddr[index(a)] = host
}

func (n *names) forget(a netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.byAddr, index(a))
}

// HostAt returns the host name for a key or an announced address, or nothing.
func (p *Port) HostAt(a netip.AddrPort) string {
	p.names.mu.Lock()
	defer p.names.mu.Unlock()
	return p.names.byAddr[index(a)]
}

// Learn lets the port dial the key of HOST:PORT, and returns that key.
func (p *Port) Learn(host string) netip.AddrPort {
	key := KeyOf(host)
	p.names.add(key, host)
	return key
}

// LearnShared is Learn for an address at which any daemon may answer. Its key is not that of a daemon.
func (p *Port) LearnShared(host string) netip.AddrPort {
	key := sharedKeyOf(host)
	p.names.add(key, host)
	return key
}

// sourceOf returns the address by which the ring knows the dialer of a connection.
func (p *Port) sourceOf(c *conn, h hello) netip.AddrPort {
	if h.host == "" {
		return h.from
	}
	isDirect := ipOf(c.raw.RemoteAddr()).WithZone("") == h.from.Addr() && KeyOf(h.host).Port() == h.from.Port()
	if !isDirect || p.cfg.DialsNames {
		return p.Learn(h.host)
	}
	p.names.add(h.from, h.host)
	return h.from
}
