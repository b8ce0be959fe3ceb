// SPDX-License-Identifier: Apache-2.0

//go:build unix

package host

import (
	"errors"
	"syscall"
)

// isExhausted reports that the system is out of descriptors or memory for the moment.
func isExhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}
