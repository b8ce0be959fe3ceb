// SPDX-License-Identifier: Apache-2.0

//go:build !amd64

package shm

// Ticks returns 0: this package reads no counter on this processor.
func Ticks() uint64 { return 0 }

// CountsTicks returns false.
func CountsTicks() bool { return false }
