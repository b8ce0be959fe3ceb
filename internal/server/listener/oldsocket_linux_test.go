// SPDX-License-Identifier: Apache-2.0

package listener

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

// TestOldSocketOfAnotherUser: the Spread daemon of another user has left its socket in /tmp, where only that user or
// root can remove it.
func TestOldSocketOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir, err := os.MkdirTemp("", "evensong")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "4803")
	old, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	old.SetUnlinkOnClose(false)
	if err := errors.Join(old.Close(), os.Chmod(path, 0o666), os.Chmod(dir, fs.ModeSticky|0o777)); err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlock it: the thread ends with its rights
		syscall.RawSyscall(syscall.SYS_SETFSUID, 65534, 0, 0)
		_, err := ListenUnix(path, 0, "")
		done <- err
	}()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "belongs to another user; remove it as that user or as root") {
		t.Error(err)
	}
}
