// SPDX-License-Identifier: Apache-2.0

//go:build unix

package goruntime

import (
	"time"

	"golang.org/x/sys/unix"
)

// ProcessCPU returns user and system time of this process since its start; zero if the system does not report it.
func ProcessCPU() time.Duration {
	var r unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &r) != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
