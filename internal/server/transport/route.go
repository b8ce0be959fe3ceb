// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net"
	"net/netip"
)

// Route is how this host sends to an address.
type Route struct {
	Device string // empty: unknown
	MTU    int    // longest IP packet that the host sends there whole, in bytes; 0: unknown
}

// Addresses yields each address of this host with its interface, without those that the system fails to report.
func Addresses(yield func(net.Interface, netip.Prefix) bool) {
	list, _ := net.Interfaces()
	for _, d := range list {
		addrs, _ := d.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && !yield(d, p) {
				return
			}
		}
	}
}

// Routes finds the routes to several addresses, in their order. It sends nothing.
func Routes(to []netip.AddrPort) []Route {
	devices := map[netip.Addr]string{}
	for d, p := range Addresses {
		devices[p.Addr().Unmap()] = d.Name
	}
	out := make([]Route, len(to))
	for i, a := range to {
		c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(a))
		if err != nil {
			continue
		}
		local := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone("")
		out[i] = Route{devices[local], pathMTU(c, a.Addr().Unmap().Is4())}
		c.Close()
	}
	return out
}
