// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"io"
	"net"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// These are the options TCP_RTO_MIN_US and TCP_DELACK_MAX_US of Linux 6.15.
	tcpRTOMinMicros    = 45
	tcpDelackMaxMicros = 46
	// leastRetransmission replaces TCP's 200 ms, after which the token would nearly have timed out. TCP adds it to the
	// round trip.
	leastRetransmission = 20 * time.Millisecond
	// longestAckDelay replaces TCP's 40 ms or more, after which the dialer would have retransmitted.
	longestAckDelay = leastRetransmission / 2
)

// shortenTimers lets TCP repair the loss of a last segment sooner, if the kernel allows that. Both ends call it.
func shortenTimers(c *conn) {
	tcp := c.tcp()
	if tcp == nil {
		return
	}
	control(tcp, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, tcpDelackMaxMicros, int(longestAckDelay.Microseconds()))
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, tcpRTOMinMicros, int(leastRetransmission.Microseconds()))
	})
}

// control calls f with the descriptor of a connection, unless that is closed.
func control(s syscall.Conn, f func(fd int)) {
	raw, err := s.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

// A Socket is a connection or a listener of the system.
type Socket interface {
	syscall.Conn
	io.Closer
}

// Detach returns a descriptor for a socket that Go's poller does not watch, and closes the socket.
func Detach(s Socket) (fd int, err error) {
	fd, err = -1, net.ErrClosed
	control(s, func(old int) { fd, err = unix.FcntlInt(uintptr(old), unix.F_DUPFD_CLOEXEC, 0) })
	_ = s.Close()
	return fd, err
}

// peek waits for the first byte of a connection. whole still has that byte.
func peek(c net.Conn) (first byte, whole net.Conn, err error) {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return 0, nil, err
	}
	var b [1]byte
	var n int
	err = raw.Read(func(fd uintptr) (isDone bool) {
		var failure error
		n, _, failure = unix.Recvfrom(int(fd), b[:], unix.MSG_PEEK)
		return failure != unix.EAGAIN
	})
	if err == nil && n != 1 {
		err = io.EOF
	}
	return b[0], c, err
}

// directWriter returns a function that writes as much as the kernel takes at once. It is not safe for concurrent use.
func directWriter(tcp *net.TCPConn) func([]byte) int {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	var bytes []byte
	var n int
	write := func(fd uintptr) { n = sendNow(int(fd), bytes) }
	return func(b []byte) int {
		bytes, n = b, 0
		_ = raw.Control(write)
		bytes = nil
		return n
	}
}

// sendNow returns how many bytes the kernel has taken. A later write that may wait finds any error again.
func sendNow(fd int, b []byte) int {
	n, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)),
		unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// socket reads and writes a descriptor without waiting. It belongs to the owner of the transport.
type socket struct {
	fd        int
	rest      []byte // the beginning of the next frame
	stamp     int64  // when the last bytes that were read reached the host, in Unix nanoseconds; zero: unknown
	isDrained bool   // the last read has taken all bytes

	message unix.Msghdr
	vector  unix.Iovec
	control struct {
		unix.Cmsghdr
		arrival unix.Timespec
	}
}

// socketIO has the methods of a socket, which inbound must not inherit.
type socketIO socket

// Read returns EAGAIN in place of waiting. That error is temporary, so crypto/tls can continue after it.
func (s *socketIO) Read(b []byte) (int, error) {
	if s.isDrained {
		return 0, unix.EAGAIN
	}
	s.vector.Base = &b[0]
	s.vector.SetLen(len(b))
	s.message = unix.Msghdr{Iov: &s.vector, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&s.control))}
	s.message.SetControllen(int(unsafe.Sizeof(s.control)))
	n, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, uintptr(s.fd), uintptr(unsafe.Pointer(&s.message)), unix.MSG_DONTWAIT)
	s.vector.Base = nil
	switch {
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.EOF
	}
	if s.message.Controllen > 0 && s.control.Level == unix.SOL_SOCKET && s.control.Type == unix.SCM_TIMESTAMPNS {
		s.stamp = s.control.arrival.Nano()
	}
	s.isDrained = int(n) < len(b)
	return int(n), nil
}

// Write writes signs. It fails if the dialer has not read them for so long that the kernel's buffer is full.
func (s *socketIO) Write(b []byte) (int, error) {
	n := sendNow(s.fd, b)
	if n < len(b) {
		return n, io.ErrShortWrite
	}
	return n, nil
}
