// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package listener

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// MayWrite returns an error if this user may not write to a file, or create one in a directory.
func MayWrite(path string) error {
	mode := uint32(unix.W_OK)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		mode |= unix.X_OK
	}
	switch err := unix.Access(path, mode); {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("this user cannot write to %s", path)
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// replaceable returns an error if this user may not replace the socket of a daemon that has ended.
func replaceable(path string, info fs.FileInfo) error {
	if open, err := os.ReadFile("/proc/net/unix"); err != nil || bytes.Contains(open, []byte(" "+path+"\n")) {
		return nil // a daemon runs, or the system does not tell
	}
	dir := filepath.Dir(path)
	in, err := os.Stat(dir)
	if err != nil {
		return err
	}
	uid := func(i fs.FileInfo) int {
		if s, ok := i.Sys().(*syscall.Stat_t); ok {
			return int(s.Uid)
		}
		return os.Geteuid()
	}
	if me := os.Geteuid(); in.Mode()&fs.ModeSticky != 0 && me != 0 && me != uid(info) && me != uid(in) {
		return errOldSocket(path)
	}
	return MayWrite(dir)
}
