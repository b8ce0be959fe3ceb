// SPDX-License-Identifier: Apache-2.0

//go:build unix

package testrelease

import (
	"os"

	"golang.org/x/sys/unix"
)

// lock waits for the lock of a file. The lock ends when the file is closed or the process ends.
func lock(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_EX) }
