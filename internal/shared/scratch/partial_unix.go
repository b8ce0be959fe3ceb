// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package scratch

import (
	"os"

	"golang.org/x/sys/unix"
)

// hold locks a file. A second descriptor keeps the lock after Close.
func hold(f *os.File) (release func()) {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX) // on a file system without locks, removeAbandoned removes nothing
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	return func() {
		if err == nil {
			_ = unix.Close(fd)
		}
	}
}

// removeAbandoned removes a file if it can lock it.
func removeAbandoned(path string) {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return
	}
	defer f.Close()
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		_ = os.Remove(path)
	}
}
