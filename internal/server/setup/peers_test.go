// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/transport"
)

// table is a resolver without a network.
type table struct {
	mu    sync.Mutex
	hosts map[string]string
	asked int
}

func (r *table) LookupNetIP(_ context.Context, network, host string) ([]netip.Addr, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	list, ok := r.hosts[host]
	if !ok {
		return nil, errors.New("no such host")
	}
	return slices.DeleteFunc(addrsOf(list), func(a netip.Addr) bool { return network == "ip6" && a.Is4() }), nil
}

// set changes the addresses of a host, and returns the number of look-ups since the last call.
func (r *table) set(host, addrs string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts[host] = addrs
	n := r.asked
	r.asked = 0
	return n
}

// resolve returns the configuration of a file, with the present addresses of its host names.
func (r *table) resolve(t *testing.T, file string) config.Config {
	t.Helper()
	c, err := config.Resolve(t.Context(), *parse(t, file), r)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func addrsOf(list string) (out []netip.Addr) {
	for a := range strings.FieldsSeq(list) {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

// A daemon tries all addresses of a name that it can reach, except for its own.
func TestPeersAt(t *testing.T) {
	const here = "127.0.0.1 10.0.0.1 fd00::1 fe80::1"
	for _, x := range []struct{ what, addrs, bind, want string }{
		{"all of them, in order", "10.0.0.3 10.0.0.2 10.0.0.3", "0.0.0.0:4803", "10.0.0.2:4803 10.0.0.3:4803"},
		{"not the own one", "10.0.0.1 10.0.0.2 127.0.1.1", "0.0.0.0:4803", "10.0.0.2:4803"},
		{"another daemon of this machine", "10.0.0.1", "0.0.0.0:4900", "10.0.0.1:4803"},
		{"bound to one", "10.0.0.1 10.0.0.2", "10.0.0.1:4803", "10.0.0.2:4803"},
		{"and another one", "10.0.0.1 10.0.0.2 10.0.0.3", "10.0.0.1:4803 10.0.0.3:4803", "10.0.0.2:4803"},
		{"IPv4 where there is both", "fd00::2 10.0.0.2", "0.0.0.0:4803", "10.0.0.2:4803"},
		{"IPv4 where there is both, by a socket for both", "fd00::2 10.0.0.2", "[::]:4803", "10.0.0.2:4803"},
		{"IPv6", "fd00::2 fd00::1", "[::]:4803", "[fd00::2]:4803"},
		{"IPv6 where there is both, by a socket for IPv6", "fd00::2 10.0.0.2", "[fd00::1]:4803", "[fd00::2]:4803"},
		{"IPv6 by a socket for IPv4", "fd00::2", "0.0.0.0:4803", ""},
		{"mapped", "::ffff:10.0.0.2", "0.0.0.0:4803", "10.0.0.2:4803"},
		{"of no use", "0.0.0.0 224.0.0.1", "0.0.0.0:4803", ""},
		{"from loopback", "10.0.0.2 127.0.0.1", "127.0.0.1:4900", "127.0.0.1:4803"},
	} {
		var bind []netip.AddrPort
		for b := range strings.FieldsSeq(x.bind) {
			bind = append(bind, netip.MustParseAddrPort(b))
		}
		got := fmt.Sprint(peersAt(addrsOf(x.addrs), 4803, bind, addrsOf(here)))
		if want := "[" + x.want + "]"; got != want {
			t.Errorf("%s: %s, want %s", x.what, got, want)
		}
	}
}

// If a look-up fails, the name keeps its addresses, and the log has a rare message. Each change of addresses is logged.
func TestNamesThatAreNotFound(t *testing.T) {
	var log bytes.Buffer
	r := &table{hosts: map[string]string{"b.example": "10.0.0.2"}}
	f := newFinder(&Peers{
		Fixed: []netip.AddrPort{netip.MustParseAddrPort("10.0.0.9:1")},
		Names: []PeerName{{Host: "a.example", Port: 1}, {Host: "b.example", Port: 2, Sought: true, Addrs: addrsOf("10.0.0.2")}, {Host: "c.example", Port: 3, Sought: true}},
		Here:  func() ([]netip.Addr, error) { return nil, nil }, Resolver: r,
	}, []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:4803")}, slog.New(slog.NewTextHandler(&log, nil)))
	now := time.Now()
	step := func(after time.Duration, peers string, lines ...string) {
		t.Helper()
		log.Reset()
		now = now.Add(after)
		f.find(t.Context(), now)
		if got := fmt.Sprint(f.peers()); got != "["+peers+"]" {
			t.Errorf("peers %s, want %s", got, peers)
		}
		if n := strings.Count(log.String(), "\n"); n != len(lines) {
			t.Errorf("%d lines, want %d:\n%s", n, len(lines), &log)
		}
		for _, l := range lines {
			if !strings.Contains(log.String(), l) {
				t.Errorf("no %q in\n%s", l, &log)
			}
		}
	}
	step(0, "10.0.0.9:1 10.0.0.2:2", `level=WARN msg="peers: cannot resolve a host name; the daemon will try again" peer=a.example reason="no such host" kept=0`)
	step(findWarn/2, "10.0.0.9:1 10.0.0.2:2") // the failure for c.example was logged before the start
	r.set("b.example", "10.0.0.4 10.0.0.3")
	step(findWarn/4, "10.0.0.9:1 10.0.0.3:2 10.0.0.4:2", `peer=b.example address="[10.0.0.3:2 10.0.0.4:2]"`)
	delete(r.hosts, "b.example")
	step(findWarn/2, "10.0.0.9:1 10.0.0.3:2 10.0.0.4:2", `peer=a.example`, `peer=b.example reason="no such host" kept=2`, `peer=c.example`)
	r.set("a.example", "10.0.0.9")
	r.set("b.example", "")
	step(time.Second, "10.0.0.9:1 10.0.0.3:2 10.0.0.4:2", `peer=a.example address=[10.0.0.9:1]`)
}

// TestFindOneKind: with ActiveIPVersion, later look-ups of a name return only addresses of that kind.
func TestFindOneKind(t *testing.T) {
	c := config.Config{Ranked: true, IPVersion: 6, Daemons: []config.Daemon{{Name: "a"}, {Name: "b", Host: "b.example", Addr: netip.AddrPortFrom(netip.Addr{}, 4803)}}}
	p := peersOf(&c, 0)
	p.Resolver = &table{hosts: map[string]string{"b.example": "10.0.0.2 fd00::2"}}
	p.Here = func() ([]netip.Addr, error) { return nil, nil }
	f := newFinder(&p, []netip.AddrPort{netip.MustParseAddrPort("[::]:4803")}, slog.New(slog.DiscardHandler))
	f.find(t.Context(), time.Now())
	if got := fmt.Sprint(f.peers()); got != "[[fd00::2]:4803]" {
		t.Errorf("peers %s", got)
	}
}

// Daemons find each other by a name that first has no address, then the addresses of all of them, and later one more.
// The test runs the event loop in virtual time.
func TestPeersByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network transport.Mem
		dns := &table{hosts: map[string]string{}}
		daemon := func(name, addr string) *Daemon {
			at := netip.MustParseAddrPort(addr + ":4803")
			conn, err := network.Open(at)
			if err != nil {
				t.Fatal(err)
			}
			return start(t, name, Config{Config: host.Config{Conn: conn}, Peers: Peers{
				Names: []PeerName{{Host: "all.example", Port: 4803}}, Resolver: dns,
				Here: func() ([]netip.Addr, error) { return []netip.Addr{at.Addr()}, nil },
			}})
		}
		a, b := daemon("a", "10.0.0.1"), daemon("b", "10.0.0.2")
		time.Sleep(time.Minute)
		if got := members(t, a) + "|" + members(t, b); got != "a|b" {
			t.Fatalf("without an address: %s", got)
		}
		if n := dns.set("all.example", "10.0.0.1 10.0.0.2"); n < 2*6 || n > 2*9 {
			t.Errorf("two daemons alone asked %d times in a minute", n)
		}
		time.Sleep(findAlone + time.Second)
		if got := members(t, a) + "|" + members(t, b); got != "a b|a b" {
			t.Fatalf("with two addresses: %s", got)
		}
		dns.set("all.example", "10.0.0.1 10.0.0.2")
		time.Sleep(10 * time.Minute)
		if n := dns.set("all.example", "10.0.0.1 10.0.0.2 10.0.0.3"); n < 2*8 || n > 2*10 {
			t.Errorf("two daemons together asked %d times in ten minutes", n)
		}
		// A daemon without peers starts later. The others find it.
		conn, err := network.Open(netip.MustParseAddrPort("10.0.0.3:4803"))
		if err != nil {
			t.Fatal(err)
		}
		c := start(t, "c", Config{Config: host.Config{Conn: conn}})
		time.Sleep(findTogether + findAlone + time.Second)
		if got := members(t, c); got != "a b c" {
			t.Fatalf("with three addresses: %s", got)
		}
	})
}

// members returns the names in the membership of a daemon.
func members(t *testing.T, d *Daemon) string {
	t.Helper()
	list, err := d.Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(host.Names(list), " ")
}

// start starts a daemon whose machine has no peers.
func start(t *testing.T, name string, cfg Config) *Daemon {
	t.Helper()
	d, err := Start(cfg, func(b host.Boot) (host.Machine, error) { return newMachine(name, b) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		d.Stop()
		<-d.Done()
	})
	return d
}

// peersFrom is a resolved configuration without a file.
func peersFrom(t *testing.T, dns *table, env map[string]string) config.Config {
	t.Helper()
	c, err := config.Assemble(nil, nil, func(k string) (string, bool) { s, ok := env[k]; return s, ok }, nil)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = config.Resolve(t.Context(), c, dns); err != nil {
		t.Fatal(err)
	}
	return c
}

// A daemon starts with some names that have no address yet. The others are peers from the start, and its own address is
// none.
func TestAssemblePeersByName(t *testing.T) {
	env := map[string]string{"EVENSONG_NAME": "a", "EVENSONG_BIND": "10.0.0.1", "EVENSONG_PEER": "all.example,c=later.example:4900,10.0.0.9"}
	c := peersFrom(t, &table{hosts: map[string]string{"all.example": "10.0.0.2 10.0.0.1 10.0.0.3"}}, env)
	h, _, err := Assemble(&c, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	n, err := NodeConfig(&c, 0, host.Boot{})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(n.Peers); got != "[10.0.0.9:4803 10.0.0.2:4803 10.0.0.3:4803]" {
		t.Errorf("peers %s", got)
	}
	if !slices.Equal(n.Daemons, []string{"a", "c"}) {
		t.Errorf("daemons %v", n.Daemons)
	}
	if got := fmt.Sprint(h.Peers.Names); got != "[{all.example 4803 true [10.0.0.2 10.0.0.1 10.0.0.3] [] 0 } {later.example 4900 true [] [] 0 c}]" {
		t.Errorf("names %s", got)
	}
}

// If the resolver does not find a daemon's own name, at the start or at a reload, the daemon keeps its address.
func TestReloadOwnName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		env := map[string]string{"EVENSONG_NAME": "a", "EVENSONG_PEER": "a=me.example,b=b.example"}
		h := s.start("a", "10.0.0.1", func() config.Config { return peersFrom(t, &s.dns, env) })
		reload := func(me, window string, changed int) {
			t.Helper()
			s.dns.set("me.example", me)
			env["EVENSONG_WINDOW"] = window
			if r, err := h.Reload(t.Context()); err != nil || len(r.Changed) != changed {
				t.Errorf("me at %q: %v, %v", me, r.Changed, err)
			}
		}
		reload("10.0.0.1", "100", 1)
		reload("10.0.0.1", "100", 0)
		reload("", "200", 1)
	})
}

// TestFileNamesNotKnownYet: daemons of one file start before any host name is found. Once the names are known, they
// form a ring in the order of the file. A reload adds a name.
func TestFileNamesNotKnownYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		file := "Spread_Segment 10.0.0.255 {\n zoe = zoe.example\n adam = adam.example\n}\n"
		daemon := func(name, addr string) *Daemon {
			return s.start(name, addr, func() config.Config { return s.dns.resolve(t, file) })
		}
		wantMembers := func(want string, hosts ...*Daemon) {
			t.Helper()
			for _, h := range hosts {
				if got := members(t, h); got != want {
					t.Errorf("members %s, want %s", got, want)
				}
			}
		}
		zoe, adam := daemon("zoe", "10.0.0.1"), daemon("adam", "10.0.0.2")
		time.Sleep(time.Minute)
		wantMembers("zoe", zoe)
		wantMembers("adam", adam)
		s.dns.set("adam.example", "10.0.0.2")
		time.Sleep(findAlone + time.Second)
		wantMembers("zoe adam", zoe, adam)
		// The timers fit the distance, though it was unknown at the start.
		timeout := func(want time.Duration, hosts ...*Daemon) {
			t.Helper()
			for _, h := range hosts {
				err := h.Read(t.Context(), func(m *node.Machine, _ time.Duration) {
					if got := m.RingConfig().TokenTimeout; got != want {
						t.Errorf("token timeout %v, want %v", got, want)
					}
				})
				if err != nil {
					t.Error(err)
				}
			}
		}
		timeout(250*time.Millisecond, zoe, adam)
		file += "Spread_Segment unicast { bea = bea.example }\n"
		for _, h := range []*Daemon{zoe, adam} {
			if _, err := h.Reload(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		bea := daemon("bea", "10.9.0.3")
		s.dns.set("bea.example", "10.9.0.3")
		s.dns.set("zoe.example", "10.0.0.1")
		time.Sleep(findAlone + time.Second)
		wantMembers("zoe adam bea", zoe, adam, bea)
		timeout(250*time.Millisecond, zoe, adam, bea) // addresses do not choose the timers
	})
}

// A daemon with a cluster key drops its own pings, so "evensong doctor" must not measure the path to itself.
func TestOwnAddressAmongPeersGetsNoPings(t *testing.T) {
	own, otherPort := netip.MustParseAddrPort("127.0.0.1:4803"), netip.MustParseAddrPort("127.0.0.1:4804")
	var c config.Config
	c.SetDaemons([]config.Daemon{{Name: "a", Addr: netip.AddrPortFrom(netip.Addr{}, 4803)}, {Addr: own}, {Addr: otherPort}})
	targets := new(parts).hostConfig(&c, 0).Daemons
	if len(targets) != 1 || targets[0].Addr != otherPort {
		t.Errorf("the daemon pings %v", targets)
	}
}

// All members can get the same addresses as peers. A daemon that binds all addresses does not wait for its own.
func TestOwnAddressIsNoPeer(t *testing.T) {
	own, other := netip.MustParseAddrPort("127.0.0.1:4803"), netip.MustParseAddrPort("192.0.2.1:4803")
	c := &config.Config{Daemons: []config.Daemon{
		{Name: "a", Addr: netip.AddrPortFrom(netip.Addr{}, 4803)}, {Addr: own}, {Addr: other},
	}}
	bind := []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:4803")}
	if got := newFinder(new(peersOf(c, 0)), bind, nil).peers(); !slices.Equal(got, []netip.AddrPort{other}) {
		t.Errorf("the peers are %v", got)
	}
	digest := peerDigest(c, 0)
	slices.Reverse(c.Daemons[1:])
	if peerDigest(c, 0) != digest {
		t.Error("the order of the peers changes their digest")
	}
	c.Daemons = c.Daemons[:2]
	if peerDigest(c, 0) == digest {
		t.Error("other peers have the same digest")
	}
}
