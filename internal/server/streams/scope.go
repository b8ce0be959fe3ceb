// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"net/netip"
	"slices"
)

// A Scope has the addresses of listeners at one port. An unspecified address stands for all of its IP version. That of
// IPv6 includes IPv4, unless the scope has an IPv4 address, as in package listener.
type Scope []netip.AddrPort

// Has reports whether a listener of the scope accepts connections to a local address.
func (s Scope) Has(local netip.Addr) bool {
	hasIPv4 := slices.ContainsFunc(s, func(a netip.AddrPort) bool { return a.Addr().Is4() })
	return slices.ContainsFunc(s, func(a netip.AddrPort) bool {
		if !a.Addr().IsUnspecified() {
			return a.Addr().WithZone("") == local.WithZone("")
		}
		return a.Addr().Is4() == local.Is4() || (a.Addr().Is6() && !hasIPv4)
	})
}

// Sharing returns the addresses for clients at the port of s, if a listener of s would collide with one of them.
func (s Scope) Sharing(listen []netip.AddrPort) Scope {
	port := s[0].Port()
	clients := Scope(slices.DeleteFunc(slices.Clone(listen), func(a netip.AddrPort) bool { return a.Port() != port }))
	isForClients := func(a netip.AddrPort) bool { return clients.Has(a.Addr()) }
	isForDaemons := func(a netip.AddrPort) bool { return s.Has(a.Addr()) }
	if port == 0 || (!slices.ContainsFunc(s, isForClients) && !slices.ContainsFunc(clients, isForDaemons)) {
		return nil
	}
	return clients
}

// IsRemote reports whether other machines can connect to the scope.
func (s Scope) IsRemote() bool {
	return slices.ContainsFunc(s, func(a netip.AddrPort) bool { return !a.Addr().IsLoopback() })
}

// Union returns the fewest addresses whose listeners serve both scopes.
func (s Scope) Union(other Scope) (union Scope) {
	port := s[0].Port()
	all4, all6 := netip.IPv4Unspecified(), netip.IPv6Unspecified()
	hasAll4, hasAll6 := s.Has(all4) || other.Has(all4), s.Has(all6) || other.Has(all6)
	switch {
	case hasAll6:
		union = Scope{netip.AddrPortFrom(all6, port)}
	case hasAll4:
		union = Scope{netip.AddrPortFrom(all4, port)}
	}
	for _, a := range slices.Concat(s, other) {
		isServed := (a.Addr().Is4() && hasAll4) || (a.Addr().Is6() && hasAll6)
		if !isServed && !slices.Contains(union, a) {
			union = append(union, a)
		}
	}
	return union
}
