// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"testing"

	"evensong/internal/proto/packet"
)

func TestChooseSource(t *testing.T) {
	for _, r := range []struct {
		what, listed, usual, to string
		device                  int // of usual; that of listed is 1
		isChosen                bool
	}{
		{"the only address", "10.0.0.1/24", "10.0.0.1/24", "10.9.0.2", 1, true},
		{"a floating address", "fd07::1/64", "fd07::100/128", "fd08::2", 1, true},
		{"a temporary address beside one of DHCPv6", "fd07::1/128", "fd07::77/64", "fd07::2", 1, true},
		{"a second network on the link", "10.0.0.1/24", "10.5.0.1/24", "10.0.0.2", 1, true},
		{"two public prefixes", "2001:db8:1::1/64", "2001:db8:2::1/64", "2001:db8:9::2", 1, true},
		{"a multicast", "10.0.0.1/24", "10.8.0.1/24", "239.1.1.1", 2, true},
		{"a VPN", "10.0.0.1/24", "10.8.0.1/24", "10.8.0.2", 2, false},
		{"a peer in another private network", "10.0.0.1/24", "10.5.0.1/24", "10.5.0.2", 1, false},
		{"a public peer of a private address", "10.0.0.1/24", "203.0.113.1/24", "198.51.100.2", 1, false},
		{"another IP version", "10.0.0.1/24", "fd07::1/64", "fd07::2", 1, false},
		{"loopback", "10.0.0.1/24", "127.0.0.1/8", "127.0.0.2", 2, false},
	} {
		listed, usual := local{netip.MustParsePrefix(r.listed), 1}, local{netip.MustParsePrefix(r.usual), r.device}
		l := listing{listed: []local{listed}, all: []local{listed, usual}}
		got := l.choose(netip.MustParseAddr(r.to), usual.Addr())
		if (got == listed.Addr()) != r.isChosen {
			t.Errorf("%s: the source is %v", r.what, got)
		}
	}
}

// A transport with a socket for each IP version exchanges datagrams with transports that have only one.
func TestAddIPv6(t *testing.T) {
	forEachKind(t, func(t *testing.T, open func(Config) opened) {
		cfg := bindTo("0.0.0.0:0")
		cfg.AddIPv6 = true
		both := open(cfg)
		others := []opened{open(bindTo("127.0.0.1:0"))}
		if hasIPv6() {
			others = append(others, open(bindTo("[::1]:0")))
		}
		var to []netip.AddrPort
		for _, o := range others {
			to = append(to, o.LocalAddr())
		}
		both.Send([]packet.Send{{To: to, Bytes: []byte("1")}, {To: to, Bytes: []byte("2")}})
		for _, o := range others {
			want := netip.AddrPortFrom(o.LocalAddr().Addr(), both.LocalAddr().Port())
			if first, second := o.wait(t), o.wait(t); first.From != want || string(second.Bytes) != "2" {
				t.Errorf("%v got %+v and %+v", o.LocalAddr(), first, second)
			}
			o.Send([]packet.Send{{To: []netip.AddrPort{want}, Bytes: []byte("3")}})
			if d := both.wait(t); d.From != o.LocalAddr() {
				t.Errorf("an answer of %v comes from %v", o.LocalAddr(), d.From)
			}
		}
	})
}
