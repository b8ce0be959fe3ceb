// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
)

// writeWithProcess writes bytes with a pidfd of this process, and returns their number. If it cannot pass a pidfd, it
// writes nothing, and returns the reason. The daemon then refuses the release on exit.
func writeWithProcess(nc net.Conn, b []byte) (n int, err error) {
	local, ok := nc.(*net.UnixConn)
	if !ok {
		return 0, fmt.Errorf("the connection is a %T, not the Unix socket of a daemon in another process", nc)
	}
	if isOwnSocket(local) {
		return 0, errors.New("this process owns the socket; only a daemon in another process can watch it")
	}
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return 0, err
	}
	noHandle := self.WithHandle(func(handle uintptr) {
		n, _, err = local.WriteMsgUnix(b, syscall.UnixRights(int(handle)), nil)
	})
	_ = self.Release()
	if noHandle != nil { // package os hides the error of the system call
		return 0, errors.New("the program gets no pidfd of itself: Linux is older than 5.4, a sandbox forbids " +
			"pidfd calls, or no file descriptor is free")
	}
	return max(n, 0), err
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
