// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"net/netip"
	"slices"

	"evensong/internal/proto/advice"
)

// reachable returns those of addrs to which a daemon that is bound to bind can send.
func reachable(addrs []netip.Addr, bind []netip.AddrPort) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return !slices.ContainsFunc(bind, func(b netip.AddrPort) bool {
			servesBoth := b.Addr() == netip.IPv6Unspecified()
			isInside := bind[0].Addr().IsLoopback() && !a.IsLoopback()
			return (servesBoth || a.Is4() == b.Addr().Is4()) && !isInside
		})
	})
}

// ofVersions returns those of addrs whose IP version the machine has, beyond loopback and link-local addresses. A
// machine without either version may still be starting, so then it returns all.
func ofVersions(addrs, here []netip.Addr) []netip.Addr {
	if !slices.ContainsFunc(here, netip.Addr.IsGlobalUnicast) {
		return addrs
	}
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		isOfVersion := func(own netip.Addr) bool { return own.IsGlobalUnicast() && own.Is4() == a.Is4() }
		return a.IsGlobalUnicast() && !slices.ContainsFunc(here, isOfVersion)
	})
}

// warnUnusable logs a peer with the result of whyUnusable.
func (f *finder) warnUnusable(peer, why string) {
	f.log.Warn("peers: the daemon cannot send to any address of a peer", "peer", peer, "reason", why)
}

// whyUnusable says why the daemon can send to none of the addresses of a peer. Empty: it can.
func (f *finder) whyUnusable(addrs, here []netip.Addr) string {
	version := "IPv6"
	if addrs[0].Is4() {
		version = "IPv4"
	}
	reach := reachable(addrs, f.bind)
	switch {
	case len(reach) == 0:
		return fmt.Sprintf("the peer has the %s address %v, but this daemon is bound to %v; change or remove %s",
			version, addrs[0], f.bind[0].Addr(), advice.Bind.For(f.reader))
	case len(ofVersions(reach, here)) == 0:
		return fmt.Sprintf("the peer has the %s address %v, but this machine has no %[1]s address", version, addrs[0])
	}
	return ""
}

// checkFixed logs a warning for each fixed peer address to which the daemon cannot send.
func (f *finder) checkFixed() {
	if len(f.fixed) == 0 {
		return
	}
	here, _ := f.here()
	for _, peer := range f.fixed {
		why := f.whyUnusable([]netip.Addr{peer.Addr().Unmap()}, here)
		if why != "" && !peer.Addr().IsUnspecified() { // that means this machine
			f.warnUnusable(peer.String(), why)
		}
	}
}
