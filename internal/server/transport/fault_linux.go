// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// reportFaults has the kernel report hosts that cannot be reached. By default, it reports only refused datagrams.
func reportFaults(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) { keepAnswers(int(fd)) })
}

// pathMTU returns the kernel's path MTU of a connected socket.
func pathMTU(c *net.UDPConn, is4 bool) (mtu int) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		if is4 {
			mtu, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU)
		} else {
			mtu, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU)
		}
	})
	return mtu
}
