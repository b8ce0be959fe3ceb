// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testcert"
)

// rule has the name that a test's failures begin with.
type rule struct {
	*testing.T
	name string
}

func (r rule) require(holds bool, format string, args ...any) {
	r.Helper()
	if !holds {
		r.Fatalf(r.name+": "+format, args...)
	}
}

// TestRules checks the rules of docs/protocol/streams.md. Package daemon checks STR-11.
func TestRules(t *testing.T) {
	for _, row := range []struct {
		name  string
		check func(rule, *network)
	}{
		{"STR-1", eachDialsForItself},
		{"STR-2", helloIsTheSource},
		{"STR-3", claimsDisplaceNothing},
		{"STR-4", onlyAnswersMakeStreams},
		{"STR-5", silenceEndsStreams},
		{"STR-6", dialsArePaced},
		{"STR-7", queuesAreBounded},
		{"STR-8", slowDialsDiscard},
		{"STR-9", tokenIsWrittenLast},
		{"STR-10", onlyRefusalsAreHints},
		{"STR-12", certificatesAreVerified},
		{"STR-12", renewalClosesTheUntrusted},
		{"STR-13", scopesAdmit},
		{"STR-14", guestsAreBounded},
		{"STR-15", servicesAreApart},
		{"STR-3", probesDisturbNothing},
		{"STR-16", ownStreamsAreClosed},
		{"STR-16", movedAddressesArePeers},
		{"STR-17", probesLimitWithoutLoss},
		{"STR-17", balancersLimitNothing},
		{"STR-17", shortPathsLimitSegments},
		{"STR-17", outagesLimitNothing},
	} {
		t.Run(row.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *network) { row.check(rule{t, row.name}, n) })
		})
	}
}

func eachDialsForItself(r rule, n *network) {
	a, b := n.start(1), n.start(2)
	a.send(b.addr, "one")
	b.send(a.addr, "two")
	pass(time.Minute)
	a.send(b.addr, "three")
	pass(0)
	got, back := b.take(), a.take()
	r.require(slices.Equal(got, []received{{a.addr, "one"}, {a.addr, "three"}}), "b has %v", got)
	r.require(slices.Equal(back, []received{{b.addr, "two"}}), "a has %v", back)
	r.require(a.state(b.addr).Dials == 1, "an idle stream was dialed again: %+v", a.state(b.addr))
}

func helloIsTheSource(r rule, n *network) {
	b := n.start(9)
	for host, row := range []struct{ own, want netip.AddrPort }{
		{netip.MustParseAddrPort("192.0.2.1:99"), netip.MustParseAddrPort("192.0.2.1:99")},
		{netip.MustParseAddrPort("0.0.0.0:4803"), address(2)},
	} {
		a := n.start(host+1, func(cfg *Config, _ *RingConfig) { cfg.Addr = row.own })
		a.send(b.addr, "x")
		b.send(a.addr, "y")
		pass(0)
		got := b.take()
		r.require(slices.Equal(got, []received{{row.want, "x"}}), "from %v, b has %v", row.own, got)
		r.require(b.state(a.addr).Announced == row.want, "b shows %+v", b.state(a.addr))
	}
}

// stranger says hello as a daemon at an address.
func stranger(r rule, n *network, host int, claim, to netip.AddrPort) net.Conn {
	c, err := n.dial(r.Context(), address(host), to)
	r.require(err == nil, "dial: %v", err)
	r.Cleanup(func() { _ = c.Close() })
	_, _ = c.Write(hello{from: claim}.append([]byte{FirstByte}))
	_, err = readAnswer(c)
	r.require(err == nil, "answer: %v", err)
	return c
}

// watch reads a connection to its end. The result shows its bytes from then on, and is nil before.
func watch(c net.Conn) *atomic.Pointer[[]byte] {
	var all atomic.Pointer[[]byte]
	go func() {
		b, _ := io.ReadAll(c)
		all.Store(&b)
	}()
	return &all
}

func claimsDisplaceNothing(r rule, n *network) {
	a, b := n.start(1), n.start(2)
	a.send(b.addr, "one")
	pass(0)
	c := stranger(r, n, 7, a.addr, b.addr)
	read := watch(c)
	_, _ = c.Write(appendFrame(nil, []byte("forged")))
	pass(time.Millisecond)
	a.send(b.addr, "two")
	b.send(a.addr, "secret")
	pass(time.Minute)
	r.require(len(b.take()) == 3 && a.state(b.addr).Dials == 1, "the claim has displaced a stream")
	r.require(len(a.take()) == 1, "the datagram has not reached the address")
	_ = c.Close()
	pass(0)
	r.require(!bytes.Contains(*read.Load(), []byte("secret")), "a datagram went to the claim")
}

// serveMock passes each connection to an address to a function.
func serveMock(n *network, at netip.AddrPort, serve func(net.Conn)) {
	l := n.listen(at)
	n.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
}

func onlyAnswersMakeStreams(r rule, n *network) {
	authority := testcert.New(r)
	serveMock(n, address(3), func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	serveMock(n, address(4), func(c net.Conn) { _, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n") })
	n.start(5, onUDP)
	n.start(6, withTLS(r, tlsOf(nil, authority)))
	plain, secured := n.start(1), n.start(2, withTLS(r, tlsOf(nil, authority)))
	for _, row := range []struct {
		from *end
		to   int
		want Fault
	}{
		{plain, 3, FaultNoDaemon}, {plain, 4, FaultNoDaemon}, {plain, 5, FaultUDP}, {plain, 6, FaultTLS},
		{secured, 3, FaultNoDaemon}, {secured, 4, FaultNoDaemon}, {secured, 5, FaultUDP}, {secured, 1, FaultTLS},
		{plain, 8, FaultRefused},
	} {
		row.from.send(address(row.to), "x")
		pass(dialTimeout / 2)
		r.require(!row.from.state(address(row.to)).IsUp, "host %d has a stream", row.to)
		pass(dialTimeout)
		s := row.from.state(address(row.to))
		r.require(faultOf(s.Last) == row.want, "host %d has the fault %q (%v), want %q", row.to, faultOf(s.Last), s.Last, row.want)
	}
}

func silenceEndsStreams(r rule, n *network) {
	var isCut atomic.Bool
	a := n.start(1, withConns(func(_ string, c net.Conn) net.Conn {
		return hooked{c, func(b []byte) (int, error) {
			if isCut.Load() {
				return len(b), nil
			}
			return c.Write(b)
		}}
	}))
	b := n.start(2)
	a.send(b.addr, "x")
	pass(10 * time.Second)
	r.require(a.state(b.addr).IsUp && a.state(b.addr).Dials == 1, "an idle stream has ended")
	isCut.Store(true)
	pass(patience - pingInterval - time.Millisecond)
	r.require(a.state(b.addr).IsUp, "the dialer has no patience")
	pass(pingInterval + 2*time.Millisecond)
	s := a.state(b.addr)
	r.require(!s.IsUp && faultOf(s.Last) == FaultSilent, "the dialer keeps a silent stream: %+v", s)

	c := stranger(r, n, 7, address(7), b.addr)
	read := watch(c)
	_, _ = c.Write(appendFrame(nil, []byte("valid")))
	pass(silenceTimeout - time.Millisecond)
	r.require(read.Load() == nil, "the acceptor has no patience")
	pass(2 * time.Millisecond)
	r.require(read.Load() != nil, "the acceptor keeps a silent stream")
}

func dialsArePaced(r rule, n *network) {
	a := n.start(1)
	serveMock(n, address(3), func(c net.Conn) { // its streams end at once
		_, _ = io.ReadFull(c, make([]byte, 1))
		_, _ = readHello(c)
		_, _ = c.Write(answer{verdict: accepted, from: address(3)}.append(nil))
	})
	for _, to := range []netip.AddrPort{address(2), address(3)} {
		for range 950 {
			a.send(to, "x")
			pass(time.Millisecond)
		}
		dials := a.state(to).Dials
		r.require(dials == quickDials+9, "%d dials to %v in 950 ms", dials, to)
		pass(10 * time.Second)
		r.require(a.state(to).Dials <= dials+2, "%d dials without a datagram", a.state(to).Dials-dials)
	}
	r.require(slices.Equal(a.reports, []Fault{FaultRefused}), "the log has %q", a.reports)
}

func queuesAreBounded(r rule, n *network) {
	const total = 6 << 20
	hang := make(chan struct{})
	defer close(hang)
	var isHanging atomic.Bool
	a := n.start(1, func(_ *Config, ring *RingConfig) { ring.QueueBytes = total },
		withConns(func(to string, c net.Conn) net.Conn {
			return hooked{c, func(b []byte) (int, error) {
				if isHanging.Load() && to != address(2).String() {
					<-hang // also after Close
				}
				return c.Write(b)
			}}
		}))
	healthy, hung := n.start(2), []*end{n.start(3), n.start(4)}
	for _, e := range append(hung, healthy) {
		a.send(e.addr, "x")
	}
	pass(0)
	isHanging.Store(true)
	long := strings.Repeat("x", 32<<10)
	for i, limit := range []int{queueBytes, total - queueBytes} {
		for range 200 {
			a.send(hung[i].addr, long)
		}
		s := a.state(hung[i].addr)
		r.require(s.Drops > 0 && s.QueuedBytes <= limit+2*len(long), "queue %d: %+v", i, s)
	}
	for range 4 {
		a.send(healthy.addr, long)
	}
	pass(0)
	r.require(len(healthy.take()) == 5, "full queues take the space of a healthy stream")
	isHanging.Store(false)
	pass(patience + time.Second)
	a.send(hung[0].addr, "new")
	pass(0)
	got := hung[0].take()
	r.require(slices.Equal(got, []received{{a.addr, "x"}, {a.addr, "new"}}), "the next stream has %d datagrams", len(got))
	r.require(a.ring.queued.Load() == 0, "%d bytes stay counted", a.ring.queued.Load())
}

func slowDialsDiscard(r rule, n *network) {
	a := n.start(1, withConns(func(to string, c net.Conn) net.Conn {
		time.Sleep(staleAfter)
		if to == address(3).String() {
			time.Sleep(time.Millisecond)
		}
		return c
	}))
	near, far := n.start(2), n.start(3)
	for _, text := range []string{"old", "new"} {
		a.send(near.addr, text)
		a.send(far.addr, text)
		pass(time.Second)
	}
	r.require(len(near.take()) == 2, "a quick dial has lost its queue")
	got := far.take()
	r.require(slices.Equal(got, []received{{a.addr, "new"}}), "after a slow dial: %v", got)
}

func tokenIsWrittenLast(r rule, n *network) {
	a := n.start(1)
	b, c := n.start(2), n.start(3)
	both := []netip.AddrPort{b.addr, c.addr}
	a.sendAll(packet.Send{To: both, Bytes: []byte("first")})
	pass(0)
	var order []netip.AddrPort
	for _, to := range both {
		out := a.ring.links[to].stream.Load()
		r.require(out != nil, "no stream")
		out.mu.Lock()
		out.writeNow = func([]byte) int {
			order = append(order, to)
			return 0
		}
		out.mu.Unlock()
	}
	a.sendAll(packet.Send{To: both, Bytes: []byte("before")},
		packet.Send{To: both[:1], Bytes: []byte("token"), Kind: packet.KindToken},
		packet.Send{To: both, Bytes: []byte("after")})
	r.require(slices.Equal(order, []netip.AddrPort{c.addr, b.addr}), "the order of the writes is %v", order)
	pass(0)
	got := b.take()
	want := []received{{a.addr, "first"}, {a.addr, "before"}, {a.addr, "token"}, {a.addr, "after"}}
	r.require(slices.Equal(got, want), "the successor has %v", got)
}

func onlyRefusalsAreHints(r rule, n *network) {
	var dialed atomic.Pointer[net.Conn]
	a := n.start(1, withConns(func(_ string, c net.Conn) net.Conn {
		dialed.Store(&c)
		return c
	}))
	beside := n.start(3, func(_ *Config, ring *RingConfig) { ring.BesideUDP = true })
	b := n.start(2)
	a.send(b.addr, "x")
	r.require(len(beside.send(b.addr, "x")) == 1, "UDP does not get the datagram for an address without a stream")
	pass(0)
	r.require(len(beside.send(b.addr, "y")) == 0, "UDP gets the datagram for an address with a stream")
	pass(time.Minute)
	r.require(dialed.Load() != nil, "a datagram has caused no dial")
	_ = (*dialed.Load()).Close()
	pass(0)
	r.require(a.state(b.addr).IsUp && len(a.refusals) == 0, "after a close: %+v, refusals %v", a.state(b.addr), a.refusals)
	a.send(b.addr, "y")
	pass(time.Minute)
	b.Close()
	pass(0)
	r.require(slices.Equal(a.refusals, []netip.AddrPort{b.addr}), "after the exit: refusals %v", a.refusals)
	r.require(len(beside.refusals) == 0, "a refusal counts beside UDP")
}

func certificatesAreVerified(r rule, n *network) {
	ours, other := testcert.New(r), testcert.New(r)
	const uri = "spiffe://example/ring"
	named := func(names ...string) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.Subject.CommonName, c.DNSNames = peerName, names }
	}
	only := func(usage x509.ExtKeyUsage) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
	}
	good := n.start(1, withTLS(r, tlsOf(nil, ours)))
	for i, row := range []struct {
		name           string
		tls            *tls.Config
		dials, accepts bool
	}{
		{"the same name", tlsOf(named("other.example", "RING.example"), ours), true, true},
		{"another authority", tlsOf(nil, other, ours), false, false},
		{"another name", tlsOf(named("web.example"), ours), false, false},
		{"a wildcard", tlsOf(named("*.example"), ours), false, false},
		{"only a common name", tlsOf(named(), ours), false, false},
		{"expired", tlsOf(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }, ours), false, false},
		{"only a server", tlsOf(only(x509.ExtKeyUsageServerAuth), ours), false, true},
		{"only a client", tlsOf(only(x509.ExtKeyUsageClientAuth), ours), true, false},
	} {
		e := n.start(i+2, withTLS(r, row.tls))
		e.send(good.addr, "x")
		good.send(e.addr, "y")
		pass(time.Second)
		r.require((len(good.take()) == 1) == row.dials, "%s as the dialer: %+v", row.name, e.state(good.addr))
		r.require((len(e.take()) == 1) == row.accepts, "%s as the acceptor: %+v", row.name, good.state(e.addr))
		for _, s := range []State{e.state(good.addr), good.state(e.addr)} {
			r.require(s.IsUp || s.Last.Fault == FaultCertificate, "%s has the fault %q: %v", row.name, faultOf(s.Last), s.Last)
		}
	}

	// A program can renew through GetCertificate, name its daemons by a URI, and refuse further peers.
	cfg := tlsOf(func(c *x509.Certificate) {
		parsed, _ := url.Parse(uri)
		c.DNSNames, c.URIs = nil, []*url.URL{parsed}
	}, ours)
	pair := cfg.Certificates[0]
	cfg.Certificates, cfg.ServerName = nil, uri
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &pair, nil }
	a, b := n.start(20, withTLS(r, cfg)), n.start(21, withTLS(r, cfg))
	cfg.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
	strict := n.start(22, withTLS(r, cfg))
	a.send(b.addr, "x")
	a.send(strict.addr, "x")
	pass(time.Second)
	r.require(len(b.take()) == 1, "with a URI: %+v", a.state(b.addr))
	r.require(len(strict.take()) == 0, "VerifyConnection has no effect")
}

func renewalClosesTheUntrusted(r rule, n *network) {
	old, next := testcert.New(r), testcert.New(r)
	a, b := n.start(1, withTLS(r, tlsOf(nil, old))), n.start(2, withTLS(r, tlsOf(nil, old)))
	exchange := func() int {
		pass(3 * time.Second)
		a.send(b.addr, "x")
		b.send(a.addr, "y")
		pass(time.Second)
		return len(a.take()) + len(b.take())
	}
	r.require(exchange() == 2, "no streams")
	for _, authorities := range [][]*testcert.Authority{{old, next}, {next, old}, {next}} {
		for _, e := range []*end{a, b} {
			e.SetTrust(trustOf(r, tlsOf(nil, authorities...)))
			r.require(exchange() == 2, "a step of the rotation loses datagrams")
		}
	}
	closed := a.SetTrust(trustOf(r, tlsOf(nil, old)))
	r.require(closed == 2 && exchange() == 0, "streams outlive their authority; %d were closed", closed)
}

func scopesAdmit(r rule, n *network) {
	a := n.start(1)
	b := n.start(2)
	b.Serve(Entrance{Listener: n.listen(address(3)), Daemons: Scope{b.addr}})
	a.send(address(3), "x")
	pass(time.Second)
	r.require(len(b.take()) == 0, "a daemon is admitted at an address for clients")
}

func guestsAreBounded(r rule, n *network) {
	const most = 16
	b := n.start(2, func(cfg *Config, _ *RingConfig) { cfg.MaxGuests = most })
	member := n.start(3)
	member.send(b.addr, "x")
	distant := n.start(1, withConns(func(_ string, c net.Conn) net.Conn {
		time.Sleep(time.Second) // before the hello
		return c
	}))
	distant.send(b.addr, "x")
	pass(time.Millisecond)
	var crowd []*atomic.Pointer[[]byte]
	for i := range 1000 {
		from := netip.MustParseAddrPort(fmt.Sprintf("[fd00:0:0:7::%x]:1", i))
		c, err := n.dial(r.Context(), from, b.addr)
		r.require(err == nil, "dial: %v", err)
		crowd = append(crowd, watch(c))
		r.Cleanup(func() { _ = c.Close() })
	}
	open := func() (count int) {
		for _, read := range crowd {
			if read.Load() == nil {
				count++
			}
		}
		return count
	}
	pass(time.Millisecond)
	r.require(open() == most-1, "%d silent connections are open", open())
	pass(time.Second)
	for _, e := range []*end{member, distant} {
		s := e.state(b.addr)
		r.require(s.IsUp && s.Dials == 1, "the crowd has evicted a daemon: %+v", s)
	}
	pass(helloTimeout)
	r.require(open() == 0 && b.Rejected.Load() >= 1000, "%d stay open, %d are counted", open(), b.Rejected.Load())

	c := stranger(r, n, 7, address(7), b.addr)
	read := watch(c)
	for range 7 {
		_, _ = c.Write(appendFrame(nil, []byte("?invalid")))
		pass(proofTimeout / 6)
	}
	r.require(read.Load() != nil, "a stream without a valid datagram stays open")

	b.take()
	c = stranger(r, n, 7, address(7), b.addr)
	read = watch(c)
	_, _ = c.Write(bytes.Repeat(appendFrame(nil, []byte("?")), 5000))
	pass(0)
	got := len(b.take())
	r.require(got == proofFrames && read.Load() != nil, "the owner has handled %d datagrams of a stranger", got)

	// Behind a proxy, a daemon has the host of the crowd.
	slow, _ := n.dial(r.Context(), address(7), b.addr)
	read = watch(slow)
	_, _ = slow.Write([]byte{FirstByte})
	for range 2 * most {
		pass(time.Millisecond)
		c, _ := n.dial(r.Context(), address(7), b.addr)
		watch(c)
	}
	pass(0)
	r.require(read.Load() == nil, "silent connections have evicted one that has begun its hello")
}

func servicesAreApart(r rule, n *network) {
	a, b := n.start(1, withTLS(r, tlsOf(nil, testcert.New(r)))), n.start(2, onUDP)
	open := func(e *end, name string) *Service {
		s, err := e.Open(name)
		r.require(err == nil, "open %q: %v", name, err)
		return s
	}
	from, wrong := open(b, "db"), open(a, "other")
	_, err := from.Dial(r.Context(), a.addr)
	failure, _ := errors.AsType[*Error](err)
	r.require(faultOf(failure) == FaultNoService, "a dial to another name: %v", err)
	_ = wrong.Close()
	_ = open(a, "db").Close()
	to := open(a, "db")
	_, err = a.Open("db")
	r.require(err != nil, "a name is open twice")

	ctx, cancel := context.WithCancel(r.Context())
	near, err := from.Dial(ctx, a.addr)
	cancel()
	r.require(err == nil, "dial: %v", err)
	defer near.Close()
	far, err := to.Accept()
	r.require(err == nil, "accept: %v", err)
	read := watch(far)
	pass(time.Hour)
	a.Close()
	_, err = io.WriteString(near, "snapshot")
	_ = near.Close()
	pass(0)
	r.require(err == nil && string(*read.Load()) == "snapshot", "a timer or the port's end has closed a connection")
	_ = far.Close()
	_, err = to.Accept()
	r.require(errors.Is(err, net.ErrClosed), "accept after the port's end: %v", err)
}
