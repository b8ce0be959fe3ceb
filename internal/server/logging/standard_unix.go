// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package logging

import (
	"os"

	"golang.org/x/sys/unix"
)

// standard returns the standard output or error of this process if path names it, else nil. A daemon in a container
// often may not open it by its path.
func standard(path string) *os.File {
	fd, ok := map[string]int{"/dev/stdout": 1, "/dev/fd/1": 1, "/proc/self/fd/1": 1, "/dev/stderr": 2, "/dev/fd/2": 2, "/proc/self/fd/2": 2}[path]
	if !ok {
		return nil
	}
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0) // to be closed when the log moves elsewhere
	if err != nil {
		return nil
	}
	return os.NewFile(uintptr(own), path)
}
