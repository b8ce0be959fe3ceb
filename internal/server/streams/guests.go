// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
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
	conn       *conn
	host       netip.Addr // of the remote end; invalid for a tunnel
	timer      *time.Timer
	hasSpoken  atomic.Bool // its first byte has arrived
	isAdmitted bool
}

// guests bounds the guests. At the bound, the oldest guest of the host that has the most is closed, so that a crowd of
// strangers evicts only its own connections. Silent ones go first, because behind a proxy all have one host (STR-14).
type guests struct {
	most int

	mu     sync.Mutex
	list   []*guest // the oldest first
	byHost map[netip.Addr]int
}

func (gs *guests) init(most int) {
	gs.most = cmp.Or(most, DefaultGuests)
	gs.byHost = map[netip.Addr]int{}
}

func (gs *guests) add(c *conn) *guest {
	g := &guest{conn: c, host: ipOf(c.raw.RemoteAddr())}
	if g.host.Is6() {
		network, _ := g.host.Prefix(hostBits)
		g.host = network.Addr()
	}
	g.timer = time.AfterFunc(helloTimeout, func() { c.fail(errGuest) })
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if len(gs.list) >= gs.most {
		byRank := func(a, b *guest) int { return gs.rank(a) - gs.rank(b) }
		evicted := slices.MaxFunc(gs.list, byRank) // the first of equal ones
		gs.delete(evicted)
		evicted.conn.fail(errGuest)
	}
	gs.list = append(gs.list, g)
	gs.byHost[g.host]++
	return g
}

// rank is highest for the guests to evict.
func (gs *guests) rank(g *guest) int {
	if g.hasSpoken.Load() {
		return 2 * gs.byHost[g.host]
	}
	return 2*gs.byHost[g.host] + 1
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
	gs.byHost[g.host]--
	if gs.byHost[g.host] == 0 {
		delete(gs.byHost, g.host)
	}
	return true
}
