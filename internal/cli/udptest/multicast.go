// SPDX-License-Identifier: Apache-2.0

package udptest

import (
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// MulticastFrom sends multicast packets through the interface with the address from.
func MulticastFrom(conn *net.UDPConn, from, group netip.Addr) error {
	ifi, err := findInterface(from.String())
	if err != nil {
		return err
	}
	if group.Unmap().Is4() {
		return ipv4.NewPacketConn(conn).SetMulticastInterface(ifi)
	}
	return ipv6.NewPacketConn(conn).SetMulticastInterface(ifi)
}
