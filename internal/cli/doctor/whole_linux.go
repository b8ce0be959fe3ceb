// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net"

	"golang.org/x/sys/unix"
)

// neverCut makes the system send datagrams whole or not at all. It reports whether the system can.
func neverCut(c *net.UDPConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	done := false
	err = raw.Control(func(fd uintptr) {
		six := unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE)
		four := unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
		done = four == nil || six == nil
	})
	return err == nil && done
}
