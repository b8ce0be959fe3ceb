// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// Listed has the addresses by which other daemons know this one. Firewalls admit these, but for a socket on all
// addresses the kernel chooses the source by itself, and may take a floating or a temporary address. So a transport
// sends from a listed address where that can reach the receiver. The zero value has none. All methods may be called
// concurrently, and on nil.
type Listed struct {
	current atomic.Pointer[listing]
}

// listing is the state of the host at one time.
type listing struct {
	listed []local
	all    []local
	text   string // of all addresses, to notice a change
}

// local is an address of this host.
type local struct {
	netip.Prefix     // the address, with the length of its network
	device       int // index of its interface
}

// Set replaces the addresses, and ignores those that this host lacks. Call it regularly, because it also makes the
// transport notice new interfaces and routes.
func (l *Listed) Set(addrs []netip.Addr) {
	if l == nil {
		return
	}
	if len(addrs) == 0 {
		l.current.Store(nil)
		return
	}
	here, _ := net.InterfaceAddrs()
	next := &listing{text: fmt.Sprint(here)}
	old := l.current.Load()
	if old != nil && old.text == next.text {
		next.all = old.all // Addresses is slow on a host with many interfaces
	} else {
		for d, p := range Addresses {
			next.all = append(next.all, local{p, d.Index})
		}
	}
	for _, a := range addrs {
		i := slices.IndexFunc(next.all, func(x local) bool { return x.Addr() == a })
		if i >= 0 && a.IsGlobalUnicast() {
			next.listed = append(next.listed, next.all[i])
		}
	}
	l.current.Store(next)
}

// Source returns the listed address from which datagrams to an address leave. It is invalid if the kernel chooses.
func (l *Listed) Source(to netip.AddrPort) netip.Addr { return l.load().source(to) }

func (l *Listed) load() *listing {
	if l == nil {
		return nil
	}
	return l.current.Load()
}

func (l *listing) source(to netip.AddrPort) netip.Addr {
	if l == nil || len(l.listed) == 0 {
		return netip.Addr{}
	}
	return l.choose(to.Addr().Unmap(), KernelSource(to))
}

// choose returns the listed address that can reach a receiver as well as usual can, which is the kernel's choice. That
// is unknown for an address of another interface, such as a VPN's, or of another private network: the receiver may have
// no route back. A multicast leaves through the interface of the listed address in any case.
func (l *listing) choose(to, usual netip.Addr) netip.Addr {
	var kernel local
	if i := slices.IndexFunc(l.all, func(x local) bool { return x.Addr() == usual }); i >= 0 {
		kernel = l.all[i]
	}
	for _, own := range l.listed {
		a := own.Addr()
		if a.Is4() != to.Is4() {
			continue
		}
		sharesNetwork := own.Contains(usual) || kernel.Contains(a)
		isRouted := own.Contains(to) || (isPublic(a) && isPublic(to))
		if to.IsMulticast() || sharesNetwork || (own.device == kernel.device && isRouted) {
			return a
		}
	}
	return netip.Addr{}
}

func isPublic(a netip.Addr) bool { return a.IsGlobalUnicast() && !a.IsPrivate() }

// KernelSource returns the source address that the kernel chooses for a receiver. It is invalid if there is no route.
// It sends nothing.
func KernelSource(to netip.AddrPort) netip.Addr {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// sourceCache has for each receiver the control message that sets the source of a datagram. It is not safe for
// concurrent use.
type sourceCache struct {
	listed *Listed
	of     *listing // the listing from which known derives
	known  map[netip.Addr][]byte
}

// control returns the control message for a receiver. It is nil if the kernel chooses the source, as it always does on
// systems without such messages.
func (c *sourceCache) control(to netip.AddrPort) []byte {
	now := c.listed.load()
	if now == nil {
		return nil
	}
	if now != c.of || len(c.known) > maxHomes {
		c.of = now
		c.known = map[netip.Addr][]byte{}
	}
	message, ok := c.known[to.Addr()]
	if ok {
		return message
	}
	switch from := now.source(to); {
	case from.Is4():
		message = (&ipv4.ControlMessage{Src: from.AsSlice()}).Marshal()
	case from.Is6():
		message = (&ipv6.ControlMessage{Src: from.AsSlice()}).Marshal()
	}
	c.known[to.Addr()] = message
	return message
}

// giveUp lets the kernel choose the source for a receiver until the next Listed.Set, because the host may have lost the
// address.
func (c *sourceCache) giveUp(to netip.AddrPort) { c.known[to.Addr()] = nil }
