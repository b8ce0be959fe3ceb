// SPDX-License-Identifier: Apache-2.0

//go:build unix

package client

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
)

// socketWriter is directWriter for a socket of the operating system. It is nil for other connections.
func socketWriter(nc net.Conn) func([]byte) int {
	raw := rawConn(nc)
	if raw == nil {
		return nil
	}
	var b []byte
	var n int
	write := func(fd uintptr) bool {
		n = writeNow(int(fd), b)
		return true
	}
	return func(frame []byte) int {
		b, n = frame, 0
		_ = raw.Write(write)
		b = nil
		return max(n, 0)
	}
}

// directReader returns a function that reads like nc.Read. Bytes that do not fit into b may go to more in the same
// call. The result is the number of bytes in both. If file has a function, it gets the next file that the peer passes.
func directReader(nc net.Conn, file *atomic.Pointer[func(int)]) func(b, more []byte) (int, error) {
	raw := rawConn(nc)
	if raw == nil {
		return plainReader(nc)
	}
	var b, more []byte
	var n int
	var failed error
	read := func(fd uintptr) bool {
		for {
			if take := file.Load(); take != nil {
				n, failed = readFile(int(fd), b, func(passed int) {
					file.Store(nil)
					(*take)(passed)
				})
			} else {
				n, failed = readNow(int(fd), b, more)
			}
			switch failed {
			case syscall.EINTR:
				continue
			case syscall.EAGAIN:
				return false
			}
			return true
		}
	}
	return func(buf, next []byte) (int, error) {
		if len(buf) == 0 {
			return 0, nil
		}
		b, more, n, failed = buf, next, 0, nil
		err := raw.Read(read)
		b, more = nil, nil
		switch {
		case err != nil: // closed, or past its deadline: nc returns the usual error
			return nc.Read(buf)
		case failed != nil:
			return 0, &net.OpError{Op: "read", Net: nc.LocalAddr().Network(), Source: nc.LocalAddr(), Addr: nc.RemoteAddr(), Err: os.NewSyscallError("read", failed)}
		case n == 0:
			return 0, io.EOF
		}
		return n, nil
	}
}

// rawConn returns the operating system's socket of nc, or nil.
func rawConn(nc net.Conn) syscall.RawConn {
	var raw syscall.RawConn
	var err error
	switch nc := nc.(type) {
	case *net.TCPConn:
		raw, err = nc.SyscallConn()
	case *net.UnixConn:
		raw, err = nc.SyscallConn()
	}
	if raw == nil || err != nil {
		return nil
	}
	return raw
}
