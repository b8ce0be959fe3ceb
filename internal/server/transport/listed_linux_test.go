// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net"
	"net/netip"
	"testing"

	"evensong/internal/proto/packet"
)

// eachEnd calls test with a transport of each kind, in a network of its own that has these commands of ip. The
// transports have no goroutines, because only the calling thread is in that network.
func eachEnd(t *testing.T, commands string, test func(open func(Config) end, ip func(string))) {
	for _, path := range append(paths(), PathAuto) { // that stands for Portable here
		inNamespaces(t, func(enter func() string, _ func(string), ip func(string)) {
			enter()
			ip("link set lo up\nlink add lan type veth peer name far\nlink set far up\nlink set lan up\n" + commands)
			test(func(cfg Config) (e end) {
				var err error
				cfg.Path = path
				if path == PathAuto {
					e, err = OpenPortable(cfg)
				} else {
					e, err = OpenBatch(cfg)
				}
				if err != nil {
					panic(err)
				}
				t.Cleanup(func() { e.Close() })
				return e
			}, ip)
		})
	}
}

// A transport sends from its listed address, without allocations. It loses nothing when that address goes away.
func TestSendsFromListedAddress(t *testing.T) {
	const addresses = "addr add 10.0.0.2/24 dev lan\naddr add 10.0.0.1/24 dev lan\n" +
		"addr add fd07::1/64 dev lan nodad\naddr add fd07::2/64 dev lan nodad\n"
	eachEnd(t, addresses, func(open func(Config) end, ip func(string)) {
		for _, r := range []struct{ listed, peer string }{
			{"10.0.0.1/24", "10.0.0.2:9"}, {"fd07::1/64", "[fd07::2]:9"},
		} {
			listed, peer := netip.MustParsePrefix(r.listed).Addr(), openBatch(t, on(PathBatch, r.peer))
			cfg := Config{Bind: netip.MustParseAddrPort("0.0.0.0:0"), AddIPv6: true, Listed: new(Listed)}
			cfg.Listed.Set([]netip.Addr{netip.MustParseAddr("10.0.0.77"), listed})
			e := open(cfg)
			sends := numbered([]netip.AddrPort{peer.LocalAddr()}, 1000, 1000, 1000, 1400)
			exchange := func(want netip.Addr) {
				e.Send(sends)
				got := 0
				for got < len(sends) && readable(peer.FDs()[0]) == nil {
					ds, _ := peer.Receive(0)
					for _, d := range ds {
						if d.From.Addr() != want {
							t.Errorf("%v: a datagram comes from %v, want %v", e.Stats().Path(), d.From, want)
						}
					}
					got += len(ds)
				}
				if got != len(sends) {
					t.Errorf("%v: %d datagrams from %v, error %v", e.Stats().Path(), got, want, e.Stats().LastError())
				}
			}
			exchange(listed)
			if _, isBatch := e.(*Batch); isBatch {
				n := testing.AllocsPerRun(20, func() {
					e.Send(sends)
					_, _ = peer.Receive(0)
				})
				if n != 0 {
					t.Errorf("%v: %v allocations", e.Stats().Path(), n)
				}
				all(t, peer)
			}
			ip("addr del " + r.listed + " dev lan\n")
			exchange(peer.LocalAddr().Addr())
		}
	})
}

// The socket for IPv6 disturbs neither multicast nor broadcast. If the system refuses it, as a host without IPv6 does,
// the transport still works.
func TestGroupsBesideIPv6(t *testing.T) {
	eachEnd(t, "addr add 10.0.0.1/24 brd + dev lan\n", func(open func(Config) end, _ func(string)) {
		taken, err := net.ListenUDP("udp6", net.UDPAddrFromAddrPort(anyIPv6(3)))
		if err == nil {
			defer taken.Close()
		}
		members := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.8:1"), netip.MustParseAddrPort("10.0.0.9:1")}
		for _, address := range []string{"239.1.2.3:1", "10.0.0.255:2", "10.0.0.255:3"} {
			group := Group{Addr: netip.MustParseAddrPort(address), Members: members, Join: true}
			cfg := Config{AddIPv6: true, Listed: new(Listed), Groups: []Group{group}, Interface: "lan", Loop: true}
			cfg.Bind = netip.AddrPortFrom(netip.IPv4Unspecified(), group.Addr.Port())
			cfg.Listed.Set([]netip.Addr{netip.MustParseAddr("10.0.0.1")})
			e := open(cfg)
			e.Send([]packet.Send{{To: members, Ring: true, Bytes: []byte("data")}})
			if e.Stats().GroupSends.Load() != 1 {
				t.Errorf("%s: %v, %v", address, e.Stats().GroupError(), e.Stats().LastError())
			}
			b, isBatch := e.(*Batch)
			if isBatch && (readable(b.FDs()[0]) != nil || len(all(t, b)) != 1) {
				t.Errorf("%s: the datagram does not arrive once", address)
			}
		}
	})
}
