// SPDX-License-Identifier: Apache-2.0

//go:build linux || darwin

package client

import (
	"net"
	"runtime"
	"syscall"
)

// unsentBytes limits the bytes that wait in the socket of a session with replicated data, because no keepalive can
// overtake them. The system's own limit is 4 MB. Bytes on their way to the daemon are not limited.
const unsentBytes = 128 << 10

// limitUnsent applies unsentBytes to a TCP socket. The connection also works if the system refuses.
func limitUnsent(nc net.Conn) {
	option := 25 // TCP_NOTSENT_LOWAT, which package syscall lacks
	if runtime.GOOS == "darwin" {
		option = 0x201
	}
	if raw := rawConn(nc); raw != nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, option, unsentBytes) })
	}
}
