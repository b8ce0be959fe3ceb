// SPDX-License-Identifier: Apache-2.0

// Package errno recognizes errors of the system by their POSIX names. On Windows, errors.Is cannot: constants such as
// syscall.ENOSPC are invented numbers there, which no system call returns.
package errno

import (
	"errors"
	"slices"
	"syscall"
)

// Is reports whether err is the error with this name, or an error of this system with the same meaning.
func Is(err error, name syscall.Errno) bool {
	return errors.Is(err, name) ||
		slices.ContainsFunc(native[name], func(number syscall.Errno) bool { return errors.Is(err, number) })
}
