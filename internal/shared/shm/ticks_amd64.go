// SPDX-License-Identifier: Apache-2.0

package shm

import (
	"os"
	"strings"
)

// Ticks reads the time-stamp counter of the processor. That takes a third of the time that reading the clock takes.
func Ticks() uint64

// CountsTicks reports whether the system's clock uses this counter. Then the counter has the same rate on all
// processors, and stops only if the clock does.
func CountsTicks() bool {
	source, _ := os.ReadFile("/sys/devices/system/clocksource/clocksource0/current_clocksource")
	return strings.TrimSpace(string(source)) == "tsc"
}
