// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"time"

	"golang.org/x/sys/windows"
)

// ProcessCPU returns user and system time of this process since its start; zero if the system does not report it.
func ProcessCPU() time.Duration {
	var created, exited, kernel, user windows.Filetime
	if windows.GetProcessTimes(windows.CurrentProcess(), &created, &exited, &kernel, &user) != nil {
		return 0
	}
	ticks := func(f windows.Filetime) int64 { return int64(f.HighDateTime)<<32 | int64(f.LowDateTime) } // of 100 ns
	return time.Duration(100 * (ticks(kernel) + ticks(user)))
}
