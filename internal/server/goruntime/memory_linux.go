// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// cgroupRoot returns the file system with the control groups; nil: there are none.
func cgroupRoot() fs.FS { return os.DirFS("/") }

// machineMemory returns the memory of this machine; zero: unknown.
func machineMemory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(uint64(info.Totalram) * uint64(info.Unit))
}
