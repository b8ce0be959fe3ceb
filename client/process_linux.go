// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"os"
	"syscall"
)

// writeWithProcess writes bytes with a pidfd of this process, and returns their number. It writes nothing if it cannot
// pass a pidfd. The daemon then refuses the release on exit.
func writeWithProcess(nc net.Conn, b []byte) (n int) {
	local, ok := nc.(*net.UnixConn)
	if !ok || isOwnSocket(local) {
		return 0
	}
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return 0
	}
	_ = self.WithHandle(func(handle uintptr) {
		n, _, _ = local.WriteMsgUnix(b, syscall.UnixRights(int(handle)), nil) // the next write reports errors again
	})
	_ = self.Release()
	return max(n, 0)
}

// isOwnSocket reports whether the daemon runs in this process. Such a daemon cannot report the program's exit.
func isOwnSocket(c *net.UnixConn) (isOwn bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		peer, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
		isOwn = err == nil && int(peer.Pid) == os.Getpid()
	})
	return isOwn
}
