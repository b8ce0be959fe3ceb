// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/server/streams"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestTCPOpensNoUDP") }

var streamKey = strings.Repeat("0123456789abcdef", 4)

func peerTLS(t testing.TB) *tls.Config {
	authority := testcert.New(t)
	pair := authority.Sign(func(c *x509.Certificate) { c.DNSNames = []string{"ring.example"} })
	return &tls.Config{Certificates: []tls.Certificate{pair.TLS}, RootCAs: authority.Pool, ServerName: "ring.example"}
}

// ownStreams are a program's Streams. Their values cannot be compared.
type ownStreams struct {
	net.Listener
	addr net.Addr
	dial func(ctx context.Context, network, address string) (net.Conn, error)
}

func (s ownStreams) Addr() net.Addr { return s.addr }

func (s ownStreams) Dial(ctx context.Context, address string) (net.Conn, error) {
	return s.dial(ctx, "tcp", address)
}

// tunnel returns Streams with an invented address. routes has the real addresses on loopback, by the invented ones.
func tunnel(l net.Listener, own net.Addr, routes *sync.Map) Streams {
	return ownStreams{l, own, func(ctx context.Context, network, address string) (net.Conn, error) {
		to, isKnown := routes.Load(address)
		if !isKnown {
			return nil, errors.New("no route")
		}
		return new(net.Dialer).DialContext(ctx, network, to.(string))
	}}
}

// useOwnTLS replaces Bind by Streams.
func useOwnTLS(t testing.TB, cfg *Config, secure *tls.Config) {
	l, err := tls.Listen("tcp", cfg.Bind.String(), secure)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Streams, cfg.Bind = ownStreams{l, l.Addr(), (&tls.Dialer{Config: secure}).DialContext}, netip.AddrPort{}
}

// members returns the settings of daemons on loopback, whose clients share their ports.
func members(t testing.TB, n int, set func(*Config)) (all []Config) {
	var peers []netip.AddrPort
	var names []string
	for i := range n {
		peers, names = append(peers, testport.Addr(t)), append(names, fmt.Sprint("d", i))
	}
	for i, p := range peers {
		all = append(all, Config{Name: names[i], Voters: names, Bind: p, Peers: peers, Listen: peers[i : i+1]})
		set(&all[i])
	}
	return all
}

// onBothLoops runs a test with the usual event loop, and with that of other systems.
func onBothLoops(t *testing.T, test func(t *testing.T, start func(Config) *Daemon)) {
	for name, kind := range map[string]host.LoopKind{"usual": host.LoopAuto, "portable": host.LoopPortable} {
		t.Run(name, func(t *testing.T) {
			test(t, func(cfg Config) *Daemon {
				return startOn(t.Context(), t, testrig.OnSockets(t), cfg, func(c *setup.Config) { c.Loop = kind })
			})
		})
	}
}

func TestClusterOnStreams(t *testing.T) {
	testlong.Test(t, "a whole cluster")
	secure := peerTLS(t)
	for name, set := range map[string]func(*testing.T, *Config){
		"key":     func(_ *testing.T, c *Config) { c.Transport, c.ClusterKey = "tcp", streamKey },
		"PeerTLS": func(_ *testing.T, c *Config) { c.Transport, c.PeerTLS = "tcp", secure },
		"own TLS": func(t *testing.T, c *Config) {
			useOwnTLS(t, c, secure)
			c.Listen = []netip.AddrPort{loopback}
		},
		"to both": func(_ *testing.T, c *Config) { c.Transport = map[string]string{"d1": "both", "d2": "both"}[c.Name] },
		"to tcp": func(_ *testing.T, c *Config) {
			c.Transport, c.PeerTLS = map[bool]string{true: "both", false: "tcp"}[c.Name == "d0"], secure
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
				var ds []*Daemon
				for _, cfg := range members(t, 3, func(c *Config) { set(t, c) }) {
					ds = append(ds, start(cfg))
				}
				serveClients(t, ds)
			})
		})
	}
}

// The third member learns the name of the second from the first. Daemon.Streams uses the names, too.
func TestDialerGetsHostNames(t *testing.T) {
	testlong.Test(t, "a whole cluster")
	var routes sync.Map
	var all []Config
	for _, name := range []string{"a", "b", "c"} {
		l := testport.Listen(t)
		routes.Store(name+".invalid:4803", l.Addr().String())
		all = append(all, Config{Name: name, AdvertiseHost: name + ".invalid", Join: true, ClusterKey: streamKey,
			PeerHosts: []string{"a.invalid"}, Streams: tunnel(l, memberAddr("tunnel"), &routes)})
	}
	dns := useSlowDNS(t)
	var ds []*Daemon
	for _, cfg := range all {
		ds = append(ds, startOn(t.Context(), t, testrig.OnSockets(t), cfg, dns))
	}
	for i, d := range ds {
		step := func(ctx context.Context) error { return d.AddVoter(ctx, d.Name()) }
		if i == 0 {
			step = d.Bootstrap
		}
		if err := step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	var ends [2]Streams
	for i := range ends {
		var err error
		if ends[i], err = ds[1+i].Streams("db"); err != nil {
			t.Fatal(err)
		}
	}
	exchange(t, ends[0], ends[1])
}

func TestTCPOpensNoUDP(t *testing.T) {
	onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
		d := start(Config{Name: "a", Bind: testport.Addr(t), Transport: "tcp"})
		c, err := net.ListenPacket("udp", d.Addr().String())
		if err != nil {
			t.Fatalf("STR-11: %v", err)
		}
		_ = c.Close()
	})
}

// TestSharedPortAdmitsDaemons: neither a full table of clients nor a drain keeps a daemon out.
func TestSharedPortAdmitsDaemons(t *testing.T) {
	onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
		cfgs := members(t, 3, func(c *Config) {
			c.Transport, c.MaxSessions = "tcp", 1
			c.Voters = nil // so that no daemon waits for the others at its exit
		})
		a := start(cfgs[0])
		first, err := client.Dial(testwait.Context(t), a.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		if _, err := client.Dial(testwait.Context(t), a.Addr().String()); err == nil {
			t.Fatal("the limit of clients does not apply at the shared port")
		}
		start(cfgs[1])
		waitMembers(t, a, "d0", "d1")
		a.host.Refuse()
		start(cfgs[2])
		waitMembers(t, a, "d0", "d1", "d2")
	})
}

// TestCrowdAtThePort: a thousand silent or slow connections take bounded memory, and cause no view.
func TestCrowdAtThePort(t *testing.T) {
	testlong.Test(t, "many connections")
	var ds []*Daemon
	cfgs := members(t, 3, func(c *Config) {
		c.Transport, c.ClusterKey = "tcp", streamKey
		c.Voters = nil
	})
	for _, cfg := range cfgs[:2] {
		ds = append(ds, startOnSockets(t.Context(), t, cfg))
	}
	waitMembers(t, ds[0], "d0", "d1")
	installs := func() (n uint64) {
		_ = ds[0].host.Read(t.Context(), func(m *node.Machine, _ time.Duration) { n = m.Stats().Order.Installs })
		return n
	}
	inUse := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	views, memory := installs(), inUse()
	hello := append([]byte{streams.FirstByte}, "EVD1"+strings.Repeat("\x01", 18)+"\x00"...)
	halfFrame := append([]byte{0xff, 0xff}, make([]byte, 60000)...)
	for i := range 1000 {
		c, err := net.Dial("tcp", ds[0].Addr().String())
		if err != nil {
			t.Skipf("this machine allows only %d connections: %v", i, err)
		}
		defer c.Close()
		for _, part := range [][]byte{hello[:9], hello[9:], halfFrame}[:i%4] {
			_, _ = c.Write(part)
		}
	}
	const spoken = 750 // the others may be clients
	testwait.Until(t, func() bool { return ds[0].host.Port().Rejected.Load() >= spoken-streams.DefaultGuests })
	grown := inUse() - memory
	t.Logf("the crowd takes %d MiB", grown>>20)
	if grown > 64<<20 || installs() != views {
		t.Fatalf("the crowd takes %d MiB, and has caused %d views", grown>>20, installs()-views)
	}
	startOnSockets(t.Context(), t, cfgs[2])
	waitMembers(t, ds[0], "d0", "d1", "d2")
}

// exchange sends a text from one member's Streams to another's.
func exchange(t *testing.T, from, to Streams) {
	t.Helper()
	near, err := from.Dial(testwait.Context(t), to.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(near, "snapshot")
	_ = near.Close()
	far, err := to.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	if got, err := io.ReadAll(far); string(got) != "snapshot" {
		t.Fatalf("read %q, %v", got, err)
	}
}

func TestNamedStreams(t *testing.T) {
	secure := peerTLS(t)
	for name, set := range map[string]func(*testing.T, *Config){
		"udp":                 func(_ *testing.T, c *Config) { c.Listen = nil },
		"udp, beside clients": func(*testing.T, *Config) {},
		"udp, all addresses": func(_ *testing.T, c *Config) {
			c.Bind = netip.AddrPortFrom(netip.IPv4Unspecified(), c.Bind.Port())
		},
		"PeerTLS": func(_ *testing.T, c *Config) { c.Transport, c.PeerTLS = "tcp", secure },
		"own TLS": func(t *testing.T, c *Config) {
			useOwnTLS(t, c, secure)
			c.Listen = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
				cfgs := members(t, 2, func(c *Config) { set(t, c) })
				a, b := start(cfgs[0]), start(cfgs[1])
				waitMembers(t, a, "d0", "d1")
				open := func(d *Daemon) Streams {
					s, err := d.Streams("db")
					if err != nil {
						t.Fatal(err)
					}
					return s
				}
				_ = open(b).Close()
				from, to := open(a), open(b)
				exchange(t, from, to)
				exchange(t, from, from)
				for _, at := range b.ListenAddrs() {
					c, err := client.Dial(testwait.Context(t), at.String())
					if err != nil {
						t.Fatalf("a client at the shared port: %v", err)
					}
					_ = c.Close()
				}
				for address, want := range map[string]string{"d7:4803": "Daemon.Streams", "d1": "DAEMON:PORT"} {
					if _, err := from.Dial(t.Context(), address); err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("dial %s: %v", address, err)
					}
				}
				_ = b.Close()
				_, err := to.Accept()
				_, again := b.Streams("other")
				if !errors.Is(err, net.ErrClosed) || !errors.Is(again, net.ErrClosed) {
					t.Errorf("after the daemon's end: %v, and %v", err, again)
				}
			})
		})
	}
}

// TestPortOpensOnDemand: on UDP, the TCP port is free until the program asks, and a failure leaves the clients theirs.
func TestPortOpensOnDemand(t *testing.T) {
	testport.NeedAddrs(t, "127.0.0.2")
	onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
		at := testport.Addr(t)
		d := start(Config{Name: "a", Bind: netip.AddrPortFrom(netip.IPv4Unspecified(), at.Port()), Listen: []netip.AddrPort{at}})
		other, err := net.Listen("tcp", fmt.Sprint("127.0.0.2:", at.Port()))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Streams("db"); !errors.Is(err, ErrBind) && runtime.GOOS == "linux" {
			t.Fatalf("with the port in use: %v", err)
		}
		_ = other.Close()
		c, err := client.Dial(testwait.Context(t), at.String())
		if err != nil {
			t.Fatalf("after the failure: %v", err)
		}
		_ = c.Close()
		if _, err := d.Streams("next"); err != nil {
			t.Fatal(err)
		}
		if c, err := client.Dial(testwait.Context(t), other.Addr().String()); err == nil {
			_ = c.Close()
			t.Fatal("STR-13: a client is admitted at an address that Listen lacks")
		}
	})
}

func TestStreamSettings(t *testing.T) {
	secure := peerTLS(t)
	without := func(edit func(*tls.Config)) *tls.Config {
		c := secure.Clone()
		edit(c)
		return c
	}
	listen := func(advertise string) Streams {
		s, err := replicated.ListenTCP("127.0.0.1:0", advertise)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	all := netip.AddrPortFrom(netip.IPv4Unspecified(), testport.Addr(t).Port())
	for want, cfg := range map[string]Config{
		"udp, tcp, both":        {Transport: "quic"},
		"does not protect":      {PeerTLS: secure},
		"no effect on UDP":      {Advertise: netip.MustParseAddrPort("192.0.2.1:1")},
		"of one machine":        {Transport: "tcp", Advertise: all},
		"set RootCAs":           {Transport: "tcp", PeerTLS: without(func(c *tls.Config) { c.RootCAs = nil })},
		"set ServerName":        {Transport: "tcp", PeerTLS: without(func(c *tls.Config) { c.ServerName = "" })},
		"set Certificates":      {Transport: "tcp", PeerTLS: without(func(c *tls.Config) { c.Certificates = nil })},
		"always verify":         {Transport: "tcp", PeerTLS: without(func(c *tls.Config) { c.InsecureSkipVerify = true })},
		"Bind has no effect":    {Streams: listen(""), Bind: loopback},
		"Streams on UDP":        {Streams: listen(""), Transport: "udp"},
		"set only one":          {Transport: "tcp", Advertise: loopback, AdvertiseHost: "a.example"},
		"set Advertise":         {Streams: listen("db1:4803")},
		"port with Config.Bind": {Transport: "tcp", Bind: all, Listen: []netip.AddrPort{all}},
	} {
		cfg.Name = "a"
		_, err := Start(t.Context(), cfg)
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if cfg.Streams != nil && cfg.Streams.Close() == nil {
			t.Errorf("%s: Start has left the Streams open", want)
		}
	}

	// This error comes when the host already has the Streams.
	cfg := Config{Name: "a", Bind: loopback}
	useOwnTLS(t, &cfg, secure)
	refusal := errors.New("refused by the test")
	_, err := Start(setup.WithEdit(t.Context(), func(c *setup.Config) { c.Bound = func([]string) error { return refusal } }), cfg)
	if !errors.Is(err, refusal) || cfg.Streams.Close() == nil {
		t.Errorf("a late error: %v", err)
	}
}
