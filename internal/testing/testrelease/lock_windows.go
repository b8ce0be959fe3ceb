// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"os"

	"golang.org/x/sys/windows"
)

// lock waits for the lock of a file. The lock ends when the file is closed or the process ends.
func lock(file *os.File) error {
	return windows.LockFileEx(windows.Handle(file.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK, 0, 1, 0, new(windows.Overlapped))
}
