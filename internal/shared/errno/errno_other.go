// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package errno

import "syscall"

// native is empty: this system returns the POSIX errors.
var native map[syscall.Errno][]syscall.Errno
