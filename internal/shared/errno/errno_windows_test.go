// SPDX-License-Identifier: Apache-2.0

package errno

import (
	"io/fs"
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/windows"
)

func TestNumbers(t *testing.T) {
	for number, name := range map[syscall.Errno]syscall.Errno{
		windows.ERROR_DISK_FULL: syscall.ENOSPC, windows.ERROR_HANDLE_DISK_FULL: syscall.ENOSPC,
		windows.ERROR_DISK_QUOTA_EXCEEDED: syscall.EDQUOT, windows.ERROR_CRC: syscall.EIO,
		windows.ERROR_IO_DEVICE: syscall.EIO, windows.ERROR_FILE_CORRUPT: syscall.EIO, windows.ERROR_DISK_CORRUPT: syscall.EIO,
		windows.WSAEAFNOSUPPORT: syscall.EAFNOSUPPORT, windows.WSAEADDRNOTAVAIL: syscall.EADDRNOTAVAIL,
		windows.WSAENETUNREACH: syscall.ENETUNREACH, windows.WSAEHOSTUNREACH: syscall.EHOSTUNREACH,
		windows.WSAENOBUFS: syscall.ENOBUFS,
	} {
		err := &fs.PathError{Op: "write", Path: "x", Err: number}
		if !Is(err, name) || Is(err, syscall.ECONNREFUSED) {
			t.Errorf("error %d is not only %q", number, name)
		}
	}
}

func TestSockets(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := net.Listen("tcp", l.Addr().String()); !Is(err, syscall.EADDRINUSE) {
		t.Errorf("second listener: %v", err)
	}
	l.Close()
	if _, err := net.Dial("tcp", l.Addr().String()); !Is(err, syscall.ECONNREFUSED) {
		t.Errorf("closed port: %v", err)
	}
}
