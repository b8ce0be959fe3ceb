// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/server/tlsgate"
)

const (
	// dialTimeout limits a dial of the ring with its TLS and hello (STR-6).
	dialTimeout = 3 * time.Second
	// closeTimeout limits the wait for the goroutines, because a call of the program's connections may hang.
	closeTimeout = time.Second
)

// A DialFunc makes a connection to an IP address or a host name, with a port. It must return when its context ends.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

// Config configures a Port.
type Config struct {
	Dial DialFunc
	// DialShort, if not nil, is Dial with segments of at most ShortSegment bytes (STR-17).
	DialShort DialFunc
	// Addr is where the other daemons dial this one. An unspecified address stands for the local address of each
	// connection (STR-2).
	Addr netip.AddrPort
	// Host is the HOST:PORT at which the other daemons find this one. It may be empty.
	Host string
	// DialsNames says that Dial gets the host name of each daemon that has one.
	DialsNames bool
	// Trust secures the streams of the ring. Nil means no TLS.
	Trust *Trust
	// AdmitClient takes a client's connection with all of its bytes unread. Only an Entrance with Clients needs it.
	AdmitClient func(net.Conn)
	// MaxGuests bounds the connections that have not proved what they are. Zero means DefaultGuests.
	MaxGuests int
	// FreeSessions returns the number of unused client sessions. At a shared port, silent connections may exceed
	// MaxGuests by that number. Nil means none. Any goroutine calls it.
	FreeSessions func() int
}

// Port accepts and dials the connections of a daemon. Its methods may be called concurrently.
type Port struct {
	// Rejected counts the accepted connections that have ended without having proved what they are.
	Rejected atomic.Uint64

	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	gate   tlsgate.Gate
	guests guests
	names  names
	trust  atomic.Pointer[Trust]
	ring   atomic.Pointer[Transport] // nil: the ring uses only UDP
	links  sync.Map                  // has the ring's links that can limit their segments, by address
	// The keys are the addresses that this daemon has announced. Loopback is excluded, because every host has it. The
	// values are the times of the last announcements.
	locals sync.Map

	mu        sync.Mutex
	wg        sync.WaitGroup // mu orders its Go before the Wait of Close
	listeners []net.Listener
	services  map[string]*Service
	secured   map[*conn]struct{} // the open connections with TLS
}

// NewPort returns a port that can dial. It accepts connections from the first call of Serve.
func NewPort(cfg Config) *Port {
	p := &Port{cfg: cfg, gate: tlsgate.New(), services: map[string]*Service{}, secured: map[*conn]struct{}{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.guests.init(&cfg)
	p.names.byAddr = map[netip.AddrPort]string{}
	p.trust.Store(cfg.Trust)
	return p
}

// Addr returns Config.Addr.
func (p *Port) Addr() netip.AddrPort { return p.cfg.Addr }

// Close closes the listeners and services, and the streams of the ring. Connections of services stay open.
func (p *Port) Close() {
	p.mu.Lock()
	listeners := p.listeners
	p.listeners = nil
	p.mu.Unlock()
	for _, l := range listeners { // first, so that the next dial of each peer is refused (STR-10)
		_ = l.Close()
	}
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	ended := make(chan struct{})
	go func() {
		p.wg.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(closeTimeout):
	}
}

// run starts a goroutine for which Close waits. After Close, it starts none and returns false.
func (p *Port) run(f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.wg.Go(f)
	return true
}

// SetTrust applies another trust to new streams, and closes the open ones whose peers it refuses. It may verify a
// certificate for each stream, so the event loop must not call it. A port without TLS stays without it.
func (p *Port) SetTrust(t *Trust) (closed int) {
	if t == nil || p.cfg.Trust == nil || p.trust.Swap(t) == t {
		return 0
	}
	p.mu.Lock()
	open := slices.Collect(maps.Keys(p.secured))
	p.mu.Unlock()
	for _, c := range open {
		if !p.recheck(c) {
			closed++
		}
	}
	return closed
}

// follow subjects a connection to SetTrust, after a handshake that has used before.
func (p *Port) follow(c *conn, before *Trust) {
	p.mu.Lock()
	p.secured[c] = struct{}{}
	p.mu.Unlock()
	context.AfterFunc(c.ctx, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.secured, c)
	})
	if p.trust.Load() != before {
		p.recheck(c)
	}
}

func (p *Port) recheck(c *conn) (isTrusted bool) {
	err := p.trust.Load().recheck(c.tls.ConnectionState().PeerCertificates)
	if err != nil {
		c.fail(&Error{FaultCertificate, err})
	}
	return err == nil
}

// announced returns this daemon's address for the hello or the answer on a connection.
func (p *Port) announced(c *conn) netip.AddrPort {
	own := p.cfg.Addr
	if !own.Addr().IsUnspecified() {
		return own
	}
	if local := ipOf(c.raw.LocalAddr()); local.IsValid() {
		own = netip.AddrPortFrom(local, own.Port())
		if !local.IsLoopback() {
			p.locals.Store(own, time.Now())
		}
	} else if p.cfg.Host != "" {
		own = KeyOf(p.cfg.Host)
	}
	return own
}

// hasJustAnnounced reports whether this daemon may have sent an answer with an address to one of its present dials.
// Older announcements do not count, because an address can move to another daemon.
func (p *Port) hasJustAnnounced(addr netip.AddrPort) bool {
	at, ok := p.locals.Load(addr)
	return ok && time.Since(at.(time.Time)) < dialTimeout
}

var errNoAddress = &Error{FaultUnreachable,
	errors.New("the connection has no local IP address that this daemon could announce; set Advertise")}

// connect returns a connection whose other end is a running daemon (STR-4), with the address that it announces. ctx
// limits the attempt. An empty service stands for the ring. With a host name, the dialer gets that in place of to.
func (p *Port) connect(
	ctx context.Context, dial DialFunc, to netip.AddrPort, host, service string,
) (*conn, netip.AddrPort, *Error) {
	if isKey(to) && host == "" {
		host = p.HostAt(to)
		if host == "" {
			return nil, netip.AddrPort{}, errUnknownKey
		}
	}
	h := hello{service: service}
	if service == "" {
		h.host = p.cfg.Host
	}
	c, a, failure := p.exchange(ctx, dial, cmp.Or(host, to.String()), h)
	if h.host != "" && failure != nil && failure.Fault == FaultNoDaemon && ctx.Err() == nil {
		h.host = "" // the previous release closes a connection whose hello has a host name
		c, a, failure = p.exchange(ctx, dial, cmp.Or(host, to.String()), h)
	}
	switch {
	case failure == errSelf && a.from == to:
		failure = errOwnAddress
	case failure != nil:
	case host != "" && a.isNamed && a.host != host && to != sharedKeyOf(host):
		failure = errOtherHost
		c.fail(failure)
	case host != "" && !isKey(to) && a.from != to:
		p.names.forget(to)
		failure = errMoved
		c.fail(failure)
	case a.host != "":
		c.isNamed, a.from = true, to // its announced address may not be its source, which the answer to a call shows
	}
	if failure != nil {
		return nil, a.from, failure
	}
	return c, a.from, nil
}

// exchange dials, and exchanges a hello for its answer.
func (p *Port) exchange(ctx context.Context, dial DialFunc, address string, h hello) (*conn, answer, *Error) {
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, answer{}, dialError(err)
	}
	c := newConn(p.ctx, raw)
	stop := context.AfterFunc(ctx, func() { c.fail(ctx.Err()) })
	reply := &firstBytes{from: raw}
	c.below.reader = reply
	h.from = p.announced(c)
	a, failure := p.greet(c, h)
	c.below.reader = raw
	switch {
	case !stop():
		failure = helloError(ctx.Err())
	case failure != nil && h.service == "" && reply.isFromClientPort():
		failure = errClientPort
	}
	if failure != nil {
		c.fail(failure)
	}
	return c, a, failure
}

// greet sends the hello on a dialed connection, and returns the answer.
func (p *Port) greet(c *conn, h hello) (answer, *Error) {
	if h.service == "" && h.from.Addr().IsUnspecified() {
		return answer{}, errNoAddress
	}
	first := []byte{FirstByte}
	if trust := p.trust.Load(); trust != nil && h.service == "" {
		c.tls = tls.Client(&c.below, trust.dials)
		_, err := c.raw.Write(first)
		if err == nil {
			err = c.tls.Handshake()
		}
		if err != nil {
			return answer{}, helloError(err)
		}
		p.follow(c, trust)
		first = nil
	}
	_, _ = c.plaintext().Write(h.append(first)) // the read finds the error, or an alert that explains it
	a, err := readAnswer(c.plaintext())
	isSelf := a.from == h.from || p.hasJustAnnounced(a.from)
	if a.host != "" { // daemons behind NAT can have the same address
		isSelf = a.host == h.host
	}
	switch {
	case err != nil:
		return answer{}, helloError(err)
	case a.verdict != accepted:
		return answer{}, a.verdict.refusal()
	case h.service == "" && isSelf: // STR-16
		return a, errSelf
	}
	return a, nil
}

// probedService is the service that ProbeServices asks for. The answer that it does not exist proves the path.
const probedService = "evensong doctor"

// ProbeServices dials an address as a service would. It disturbs neither a service nor the ring. The error is nil if a
// daemon has answered.
func (p *Port) ProbeServices(ctx context.Context, to netip.AddrPort) *Error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, _, failure := p.connect(ctx, p.cfg.Dial, to, "", probedService)
	if failure == nil {
		c.fail(net.ErrClosed)
	} else if failure.Fault == FaultNoService {
		return nil
	}
	return failure
}
