// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"os"
	"syscall"
	"testing"

	"evensong/internal/testing/testwait"
)

// A program receives the first file of a message, and closes all others.
func TestReadFile(t *testing.T) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pair[0])
	defer syscall.Close(pair[1])
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	passed := int(w.Fd())
	if err := syscall.Sendmsg(pair[0], []byte("x"), syscall.UnixRights(passed, passed), nil, 0); err != nil {
		t.Fatal(err)
	}
	w.Close()
	taken := 0
	n, err := readFile(pair[1], make([]byte, 10), func(file int) {
		taken++
		syscall.Close(file)
	})
	if n != 1 || err != nil || taken != 1 {
		t.Errorf("read %d bytes and %d files: %v", n, taken, err)
	}
	_ = r.SetReadDeadline(testwait.Deadline())
	if _, err := r.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a file stays open: %v", err)
	}
}
