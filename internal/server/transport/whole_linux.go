// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
)

// cutting is the option of the sockets that allows or forbids fragmentation for one version of IP.
type cutting struct {
	level, option int
	never         int  // value that forbids fragmentation, without regard to the kernel's path MTU
	usual         int  // value otherwise
	known         bool // usual was found out
}

// learnCutting reads the options. All sockets of one IP version have the same.
func (b *Batch) learnCutting() {
	b.cut4 = cutting{level: unix.IPPROTO_IP, option: unix.IP_MTU_DISCOVER, never: unix.IP_PMTUDISC_PROBE}
	b.cut6 = cutting{level: unix.IPPROTO_IPV6, option: unix.IPV6_MTU_DISCOVER, never: unix.IPV6_PMTUDISC_PROBE}
	b.cut4.learn(b.fds[0])
	if !b.is4 || b.ipv6 > 0 {
		b.cut6.learn(b.fds[b.ipv6])
	}
}

func (c *cutting) learn(fd int) {
	v, err := unix.GetsockoptInt(fd, c.level, c.option)
	c.usual, c.known = v, err == nil
}

func (c *cutting) set(fd, value int) error { return unix.SetsockoptInt(fd, c.level, c.option, value) }

// cuttingTo is the option that counts for an address: an IPv6 socket treats IPv4 addresses as an IPv4 socket would.
func (b *Batch) cuttingTo(a netip.Addr) *cutting {
	if a.Unmap().Is4() {
		return &b.cut4
	}
	return &b.cut6
}

// sendWhole sends a datagram that must not be fragmented to its addresses, after all collected ones. The kernel has
// this option only for a whole socket. So sendWhole sets it, sends this datagram with a call of its own, and restores
// the option; such datagrams are rare. A too small interface is a result, not an error (push). If the option does not
// exist, sendWhole sends nothing, because a fragmented datagram would give a wrong result.
func (b *Batch) sendWhole(s *packet.Send) {
	to, groups := b.plan.destinations(s)
	for k, a := range to {
		b.flush()
		b.stage(a, s.Bytes, k < groups, true)
		if b.out.staged == 0 {
			continue // empty, or not an address for these sockets, which is counted
		}
		r := &b.out.runs[0]
		r.whole = true
		fd, c := b.fds[r.from], b.cuttingTo(a.Addr())
		if !c.known || c.set(fd, c.never) != nil {
			b.out.staged, b.out.used = 0, 0
			continue
		}
		b.flush()
		_ = c.set(fd, c.usual) // the kernel accepts its own value
	}
}
