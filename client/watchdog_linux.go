// SPDX-License-Identifier: Apache-2.0

//go:build !386

package client

import (
	"net"
	"syscall"
	"unsafe"
)

const (
	// A link is broken after this many retransmissions in a row, and this long without an acknowledgment.
	brokenRetransmits = 4
	brokenMillis      = 30_000
	// A link is congested if its round trip is this long, and the last acknowledgment is this recent.
	congestedRoundTripMicros = 1_000_000
	congestedAckMillis       = 3_000
)

// stateOfLink asks the kernel about a connection. TCP_USER_TIMEOUT would also find a broken link, but it ends a sender
// that a healthy daemon holds back, too.
func stateOfLink(nc net.Conn) linkState {
	raw := rawConn(nc)
	if raw == nil {
		return linkUnremarkable
	}
	var info syscall.TCPInfo // stays zero after an error, as for a Unix socket
	size := uint32(syscall.SizeofTCPInfo)
	_ = raw.Control(func(fd uintptr) {
		_, _, _ = syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	switch {
	case info.Retransmits >= brokenRetransmits && info.Last_ack_recv >= brokenMillis:
		return linkBroken
	case info.Unacked > 1 && info.Rtt >= congestedRoundTripMicros && info.Last_ack_recv < congestedAckMillis:
		return linkCongested
	}
	return linkUnremarkable
}
