// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// group makes the datagrams of a group arrive, and says how ours leave.
func (b *Batch) group(cfg Config, g Group, ifi *net.Interface) error {
	index, first := 0, len(b.fds)
	if ifi != nil {
		index = ifi.Index
	}
	if err := b.prepareSend(cfg, g, index); err != nil {
		return fmt.Errorf("prepare to send to group %v: %w", g.Addr, err)
	}
	if !g.Join {
		return nil
	}
	fd := b.fds[0]
	if !cfg.joinsOnMain(g, b.local) {
		if err := b.socket(cfg, scoped(g.Addr, index), true); err != nil {
			b.closeFrom(first)
			return listenError(g.Addr, err)
		}
		fd = b.fds[len(b.fds)-1]
	}
	if err := join(fd, g.Addr.Addr(), index); err != nil {
		b.closeFrom(first)
		return fmt.Errorf("join group %v: %w", g.Addr, err)
	}
	return nil
}

// scoped adds the interface to a link-local IPv6 group address: the system does not bind one without it.
func scoped(group netip.AddrPort, index int) netip.AddrPort {
	a := group.Addr()
	if index == 0 || a.Zone() != "" || !a.IsLinkLocalMulticast() && !a.IsInterfaceLocalMulticast() || a.Is4() {
		return group
	}
	return netip.AddrPortFrom(a.WithZone(strconv.Itoa(index)), group.Port())
}

// socket adds a socket bound to addr. With shared, other daemons of this host can bind the same group address. The main
// socket must not be shared: a second daemon would silently take half of the first one's datagrams.
func (b *Batch) socket(cfg Config, addr netip.AddrPort, shared bool) error {
	is4 := addr.Addr().Is4()
	family := unix.AF_INET6
	if is4 {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	b.fds = append(b.fds, fd)
	if family == unix.AF_INET6 {
		only := 1
		if addr.Addr().IsUnspecified() && !b.is4 {
			only = 0
		}
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, only); err != nil && only == 1 {
			return os.NewSyscallError("setsockopt IPV6_V6ONLY", err)
		}
	}
	if shared {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return os.NewSyscallError("setsockopt SO_REUSEADDR", err)
		}
	}
	// Receive only groups that this socket has joined, not those of other programs on this host.
	if is4 {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 0)
	} else {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_ALL, 0)
	}
	keepAnswers(fd)
	stampArrivals(fd)
	bufferOption(fd, unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, cfg.WantedBuffer())
	bufferOption(fd, unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, cfg.WantedSendBuffer())
	var sa unix.Sockaddr
	if is4 {
		sa = &unix.SockaddrInet4{Port: int(addr.Port()), Addr: addr.Addr().As4()}
	} else {
		zone, err := b.zone(addr.Addr().Zone())
		if err != nil {
			return err
		}
		sa = &unix.SockaddrInet6{Port: int(addr.Port()), Addr: addr.Addr().As16(), ZoneId: zone}
	}
	return os.NewSyscallError("bind", unix.Bind(fd, sa))
}

// bufferOption asks for a buffer of n bytes: past the system's limit where this process may, else up to it.
func bufferOption(fd, force, plain, n int) {
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, n) != nil {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, plain, n)
	}
}

// prepareSend sets on the main socket how datagrams to g leave.
func (b *Batch) prepareSend(cfg Config, g Group, index int) error {
	fd := b.fds[0]
	loop := 0
	if cfg.Loop {
		loop = 1
	}
	switch {
	case !g.Addr.Addr().IsMulticast():
		return os.NewSyscallError("setsockopt SO_BROADCAST", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 1))
	case b.is4:
		return errors.Join(
			os.NewSyscallError("setsockopt IP_MULTICAST_IF", unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF, &unix.IPMreqn{Ifindex: int32(index)})),
			os.NewSyscallError("setsockopt IP_MULTICAST_TTL", unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, multicastTTL)),
			os.NewSyscallError("setsockopt IP_MULTICAST_LOOP", unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_LOOP, loop)))
	default:
		return errors.Join(
			os.NewSyscallError("setsockopt IPV6_MULTICAST_IF", unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_IF, index)),
			os.NewSyscallError("setsockopt IPV6_MULTICAST_HOPS", unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, multicastTTL)),
			os.NewSyscallError("setsockopt IPV6_MULTICAST_LOOP", unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_LOOP, loop)))
	}
}

// join makes datagrams to the multicast address arrive at fd. A broadcast address needs no joining.
func join(fd int, group netip.Addr, index int) error {
	switch {
	case !group.IsMulticast():
		return nil
	case group.Is4():
		return os.NewSyscallError("setsockopt IP_ADD_MEMBERSHIP",
			unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_ADD_MEMBERSHIP, &unix.IPMreqn{Multiaddr: group.As4(), Ifindex: int32(index)}))
	default:
		return os.NewSyscallError("setsockopt IPV6_JOIN_GROUP",
			unix.SetsockoptIPv6Mreq(fd, unix.IPPROTO_IPV6, unix.IPV6_JOIN_GROUP, &unix.IPv6Mreq{Multiaddr: group.As16(), Interface: uint32(index)}))
	}
}
