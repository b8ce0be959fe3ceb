// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testport"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestRules") }

// network connects ports by pipes, in virtual time. Its connections ignore deadlines, as tunnels do.
type network struct {
	t *testing.T

	mu        sync.Mutex
	listeners map[netip.AddrPort]*testport.Listener
}

// inBubble runs a test on a network.
func inBubble(t *testing.T, test func(*testing.T, *network)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, &network{t: t, listeners: map[netip.AddrPort]*testport.Listener{}})
	})
}

func address(host int) netip.AddrPort {
	return netip.MustParseAddrPort(fmt.Sprintf("[fd00:0:0:%x::1]:4803", host))
}

func (n *network) listen(at netip.AddrPort) *testport.Listener {
	l := testport.InMemory(net.TCPAddrFromAddrPort(at))
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[at] = l
	return l
}

// pipe is one end of a connection.
type pipe struct {
	net.Conn
	local, remote netip.AddrPort
}

func (p pipe) LocalAddr() net.Addr            { return net.TCPAddrFromAddrPort(p.local) }
func (p pipe) RemoteAddr() net.Addr           { return net.TCPAddrFromAddrPort(p.remote) }
func (pipe) SetDeadline(time.Time) error      { return nil }
func (pipe) SetReadDeadline(time.Time) error  { return nil }
func (pipe) SetWriteDeadline(time.Time) error { return nil }

// dial connects a host to an address. A relay between two pipes stands for the buffers of a kernel.
func (n *network) dial(ctx context.Context, from, to netip.AddrPort) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[to]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	near, left := net.Pipe()
	right, far := net.Pipe()
	from = netip.AddrPortFrom(from.Addr(), 50000)
	c, err := l.Offer(ctx, pipe{near, from, to}, pipe{far, to, from})
	if errors.Is(err, net.ErrClosed) {
		return nil, syscall.ECONNREFUSED
	}
	if err != nil {
		return nil, err
	}
	go relay(left, right)
	go relay(right, left)
	return c, nil
}

func relay(from, to net.Conn) {
	chunks := make(chan []byte, 4)
	go func() {
		defer to.Close()
		for b := range chunks {
			_, _ = to.Write(b)
		}
	}()
	defer close(chunks)
	for b := make([]byte, 4<<10); ; {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		chunks <- slices.Clone(b[:n])
	}
}

// received is a datagram that an end has got.
type received struct {
	from netip.AddrPort
	text string
}

// An end is a port with its transport, and a goroutine that owns that.
type end struct {
	*Port
	addr  netip.AddrPort
	stats transport.Stats

	mu       sync.Mutex // makes its holder the owner
	ring     *Transport
	got      []received
	refusals []netip.AddrPort
	reports  []Fault
	isDeaf   bool // the owner does not call Receive
	wake     chan struct{}
}

// An option changes the configurations of an end.
type option func(*Config, *RingConfig)

func (n *network) start(host int, options ...option) *end {
	addr := address(host)
	dial := func(ctx context.Context, to string) (net.Conn, error) {
		return n.dial(ctx, addr, netip.MustParseAddrPort(to))
	}
	e := newEnd(n.t, Config{Addr: addr, Dial: dial}, options)
	e.Serve(Entrance{Listener: n.listen(addr)})
	return e
}

func newEnd(t testing.TB, cfg Config, options []option) *end {
	e := &end{addr: cfg.Addr, wake: make(chan struct{}, 1)}
	ring := RingConfig{QueueBytes: 64 << 20, Stats: &e.stats, Wake: func() { notify(e.wake) }}
	ring.Report = func(_ netip.AddrPort, failure *Error) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.reports = append(e.reports, faultOf(failure))
	}
	for _, o := range options {
		o(&cfg, &ring)
	}
	e.Port = NewPort(cfg)
	if ring.Wake != nil {
		e.ring = e.Carry(ring)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-e.wake:
				e.receive()
			case <-e.ctx.Done():
				return
			}
		}
	})
	t.Cleanup(func() {
		e.Close()
		wg.Wait()
	})
	return e
}

func faultOf(failure *Error) Fault {
	if failure == nil {
		return ""
	}
	return failure.Fault
}

func (e *end) receive() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.isDeaf {
		e.ring.Receive(e)
	}
}

// HandleDatagrams takes those as valid that do not begin with a question mark.
func (e *end) HandleDatagrams(ds []transport.Datagram) (isValid bool) {
	for _, d := range ds {
		e.got = append(e.got, received{d.From, string(d.Bytes)})
		isValid = isValid || d.Bytes[0] != '?'
	}
	return isValid
}

func (e *end) HandleRefusal(at netip.AddrPort) { e.refusals = append(e.refusals, at) }

func (e *end) sendAll(sends ...packet.Send) []packet.Send {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.ring.Send(sends)
}

func (e *end) send(to netip.AddrPort, text string) []packet.Send {
	return e.sendAll(packet.Send{To: []netip.AddrPort{to}, Bytes: []byte(text)})
}

// take returns the datagrams since the last call.
func (e *end) take() []received {
	e.mu.Lock()
	defer e.mu.Unlock()
	got := e.got
	e.got = nil
	return got
}

func (e *end) state(to netip.AddrPort) State {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, s := range e.ring.States() {
		if s.To == to {
			return s
		}
	}
	return State{}
}

// pass lets virtual time pass.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// withConns lets wrap replace the dialed connections.
func withConns(wrap func(to string, c net.Conn) net.Conn) option {
	return func(cfg *Config, _ *RingConfig) {
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, to string) (net.Conn, error) {
			c, err := dial(ctx, to)
			if err != nil {
				return nil, err
			}
			return wrap(to, c), nil
		}
	}
}

// hooked is a connection with another Write.
type hooked struct {
	net.Conn
	write func([]byte) (int, error)
}

func (h hooked) Write(b []byte) (int, error) { return h.write(b) }

const peerName = "ring.example"

// tlsOf returns the TLS of a daemon that trusts the authorities, and has a certificate of the first one.
func tlsOf(edit func(*x509.Certificate), authorities ...*testcert.Authority) *tls.Config {
	pair := authorities[0].Sign(func(c *x509.Certificate) {
		c.DNSNames, c.IPAddresses = []string{peerName}, nil
		if edit != nil {
			edit(c)
		}
	})
	cfg := &tls.Config{Certificates: []tls.Certificate{pair.TLS}, RootCAs: x509.NewCertPool(), ServerName: peerName}
	for _, a := range authorities {
		cfg.RootCAs.AppendCertsFromPEM(a.PEM)
	}
	return cfg
}

func trustOf(t testing.TB, cfg *tls.Config) *Trust {
	t.Helper()
	trust, err := NewTrust(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return trust
}

func withTLS(t testing.TB, cfg *tls.Config) option {
	trust := trustOf(t, cfg)
	return func(cfg *Config, _ *RingConfig) { cfg.Trust = trust }
}

// onUDP leaves a port without a ring.
func onUDP(_ *Config, ring *RingConfig) { ring.Wake = nil }
