// SPDX-License-Identifier: Apache-2.0

//go:build unix

package streams

import "syscall"

const canLimitSegments = true

// limitSegments limits the segments of a socket. If the system refuses that, no trial succeeds.
func limitSegments(socket syscall.RawConn) {
	_ = socket.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, ShortSegment)
	})
}
