// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"errors"
	"net"

	"golang.org/x/sys/windows"
)

// isNoBuffers reports whether the system had no buffer space for a datagram.
func isNoBuffers(err error) bool {
	return errors.Is(err, windows.WSAENOBUFS) || errors.Is(err, windows.WSAEWOULDBLOCK)
}

// isNetworkError reports whether a receive error concerns an earlier send, or a datagram that was longer than any
// packet. Windows reports an ICMP answer as a reset of the socket.
func isNetworkError(err error) bool {
	return errors.Is(err, windows.WSAECONNRESET) || errors.Is(err, windows.WSAENETRESET) ||
		errors.Is(err, windows.WSAEMSGSIZE) || errors.Is(err, windows.WSAEHOSTUNREACH)
}

// allowNeighbor has nothing to do: a wildcard address may stand beside a specific one here.
func allowNeighbor(*net.UDPConn) {}

func socketOption(fd uintptr, option int) (int, error) {
	return windows.GetsockoptInt(windows.Handle(fd), windows.SOL_SOCKET, option)
}
