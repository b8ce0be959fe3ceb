// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// receiveControl holds the control messages of a received slot, in the kernel's order: the time of its arrival, and
// then the length of its datagrams. Either may be absent.
type receiveControl struct {
	unix.Cmsghdr
	arrival unix.Timespec
	run     control
}

// stampArrivals asks for the time at which each datagram reaches the host. Without it, a busy daemon only looks like a
// slow link, so a refusal is no error.
func stampArrivals(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) }

// parse returns Datagram.Arrived, and the result of control.segment. length is the number of valid bytes in c.
func (c *receiveControl) parse(length int) (arrived int64, segment int) {
	const stampBytes = int(unsafe.Offsetof(c.run))
	if length < stampBytes || c.Level != unix.SOL_SOCKET || c.Type != unix.SCM_TIMESTAMPNS {
		return 0, (*control)(unsafe.Pointer(c)).segment(length)
	}
	return c.arrival.Nano(), c.run.segment(length - stampBytes)
}
