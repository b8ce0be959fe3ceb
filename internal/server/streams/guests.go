// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// DefaultGuests is the usual bound on guests. All daemons of the largest cluster fit four times.
	DefaultGuests = 512
	// helloTimeout is the time of a guest for its first byte, TLS and hello.
	helloTimeout = 5 * time.Second
	// proofTimeout is the time of a guest from its hello to its first valid datagram (STR-14).
	proofTimeout = 3 * time.Second
	// proofFrames may precede that datagram, so that strangers cannot occupy the event loop.
	proofFrames = 128
	// hostBits of an IPv6 address name its host, which often has all addresses of such a network.
	hostBits = 64
)

var errGuest = errors.New("the connection has not proved to come from a daemon")

// A guest is an accepted connection that has not proved what it is.
type guest struct {
	conn  *conn
	timer *time.Timer

	// The mutex of the guests guards these fields.
	host        *guestHost
	mayBeClient bool // it has come to a port that clients share, and is still silent
	hasSpoken   bool // its first byte is that of a daemon
	isAdmitted  bool
}

type guestHost struct {
	addr   netip.Addr // of the remote end; invalid for a tunnel
	guests int
}

// guests bounds the guests. Those that may be clients can also use the places of further sessions. At a bound, the
// oldest guest of the host that has the most is closed, so that a crowd of strangers evicts only its own connections.
// Silent ones go first, because behind a proxy all have one host (STR-14).
type guests struct {
	most         int
	freeSessions func() int

	mu      sync.Mutex
	list    []*guest // the oldest first
	clients int      // the guests that may be clients
	hosts   map[netip.Addr]*guestHost
}

func (gs *guests) init(cfg *Config) {
	gs.most, gs.freeSessions = cmp.Or(cfg.MaxGuests, DefaultGuests), cfg.FreeSessions
	if gs.freeSessions == nil {
		gs.freeSessions = func() int { return 0 }
	}
	gs.hosts = map[netip.Addr]*guestHost{}
}

func (gs *guests) add(c *conn, mayBeClient bool) *guest {
	addr := ipOf(c.raw.RemoteAddr())
	if addr.Is6() {
		network, _ := addr.Prefix(hostBits)
		addr = network.Addr()
	}
	g := &guest{conn: c, mayBeClient: mayBeClient}
	g.timer = time.AfterFunc(helloTimeout, func() { c.fail(errGuest) })
	all := gs.most + max(gs.freeSessions(), 0)
	gs.mu.Lock()
	defer gs.mu.Unlock()
	for len(gs.list) >= all {
		gs.evict(gs.list)
	}
	if mayBeClient {
		gs.clients++
	} else {
		gs.limitDaemons()
	}
	g.host = cmp.Or(gs.hosts[addr], &guestHost{addr: addr})
	g.host.guests++
	gs.list, gs.hosts[addr] = append(gs.list, g), g.host
	return g
}

// noteDaemon records that a guest has sent the first byte of a daemon.
func (gs *guests) noteDaemon(g *guest) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if g.mayBeClient {
		gs.limitDaemons()
		gs.clients--
	}
	g.mayBeClient, g.hasSpoken = false, true
}

// limitDaemons evicts a guest if the guests that cannot be clients are at their limit.
func (gs *guests) limitDaemons() {
	if len(gs.list)-gs.clients >= gs.most {
		gs.evict(slices.DeleteFunc(slices.Clone(gs.list), func(g *guest) bool { return g.mayBeClient }))
	}
}

func (gs *guests) evict(among []*guest) {
	evicted := slices.MaxFunc(among, func(a, b *guest) int { return a.rank() - b.rank() }) // the first of equal ones
	gs.delete(evicted)
	evicted.conn.fail(errGuest)
}

// rank is highest for the guests to evict.
func (g *guest) rank() int {
	if g.hasSpoken {
		return 2 * g.host.guests
	}
	return 2*g.host.guests + 1
}

// admit ends the limits of a guest. It returns false if the guest was evicted.
func (gs *guests) admit(g *guest) bool {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g.isAdmitted = gs.delete(g) || g.isAdmitted
	return g.isAdmitted
}

// remove forgets a connection that has ended, and reports whether it was still a guest.
func (gs *guests) remove(g *guest) bool {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.delete(g)
	return !g.isAdmitted
}

func (gs *guests) delete(g *guest) (found bool) {
	i := slices.Index(gs.list, g)
	if i < 0 {
		return false
	}
	g.timer.Stop()
	gs.list = slices.Delete(gs.list, i, i+1)
	if g.mayBeClient {
		g.mayBeClient = false
		gs.clients--
	}
	g.host.guests--
	if g.host.guests == 0 {
		delete(gs.hosts, g.host.addr)
	}
	return true
}
