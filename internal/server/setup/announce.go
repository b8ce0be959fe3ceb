// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/server/config"
)

// wildcardPort returns node.Config.WildcardPort for a daemon with the address own.
func wildcardPort(listen []netip.AddrPort, own netip.Addr) uint16 {
	i := slices.IndexFunc(listen, func(a netip.AddrPort) bool { return a.Addr().IsUnspecified() })
	if i < 0 || (own.IsValid() && !own.IsUnspecified()) {
		return 0
	}
	return listen[i].Port()
}

// announcedNames returns the listeners of daemon self by their configured host names. Certificates usually have these
// names, and no IP addresses.
func announcedNames(c *config.Config, self int, listen []netip.AddrPort) (list []string) {
	for _, a := range listen {
		if a.Addr().IsLoopback() {
			continue
		}
		for _, name := range hostNames(c, self, a) {
			address := net.JoinHostPort(name, strconv.Itoa(int(a.Port())))
			if (config.Daemon{Host: name}).IsLookedUp() && !slices.Contains(list, address) {
				list = append(list, address)
			}
		}
	}
	return list
}

// hostNames returns the configured host names that lead to a listener of daemon self. Some can be empty.
func hostNames(c *config.Config, self int, listener netip.AddrPort) (names []string) {
	ip := listener.Addr().Unmap()
	for i, d := range c.Daemons {
		listensThere := ip.IsUnspecified() || ip == d.Addr.Addr() || slices.Contains(d.Addrs, ip)
		if listensThere && (i == self || isOwnName(c, self, i)) {
			names = append(names, d.Host)
		}
	}
	for _, in := range c.Daemons[self].Interfaces {
		if in.Client && in.Addr == ip {
			names = append(names, in.Host)
		}
	}
	for _, s := range c.Local.Listen {
		name, port, _ := net.SplitHostPort(s)
		_, err := netip.ParseAddr(name)
		if err != nil && port == strconv.Itoa(int(listener.Port())) {
			names = append(names, name)
		}
	}
	return names
}

// isOwnName reports whether peer i is a host name of daemon self. It is if all its addresses are on this machine. A
// name that has no address yet, or only one of loopback, must begin with the daemon's name.
func isOwnName(c *config.Config, self, i int) bool {
	if !c.ByName(i) {
		return false
	}
	peer, me := c.Daemons[i], c.Daemons[self]
	outer := slices.DeleteFunc(slices.Clone(peer.Addrs), netip.Addr.IsLoopback)
	if len(outer) > 0 {
		return !slices.ContainsFunc(outer, isForeign)
	}
	begins := func(name string) bool {
		return strings.HasPrefix(strings.ToLower(peer.Host)+".", strings.ToLower(name)+".")
	}
	return begins(me.Name) || begins(me.LongName)
}
