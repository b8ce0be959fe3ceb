// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strconv"
	"strings"

	"evensong/bench/run"
)

// maxStealPercent is the share of all CPU time that the hypervisor may take during a measurement.
const maxStealPercent = 10

// cpuTicks counts the time of all CPUs since the boot. The total includes idle and stolen time.
type cpuTicks struct{ stolen, total float64 }

func readTicks() cpuTicks {
	stat, _ := os.ReadFile("/proc/stat") // without the file, no time counts as stolen
	return parseTicks(string(stat))
}

// parseTicks reads the line "cpu user nice system idle iowait irq softirq steal".
func parseTicks(stat string) (t cpuTicks) {
	const stealField = 8
	fields := strings.Fields(stat)
	for i := 1; i <= stealField && i < len(fields); i++ {
		n, _ := strconv.ParseFloat(fields[i], 64) // the kernel writes numbers
		t.total += n
		if i == stealField {
			t.stolen = n
		}
	}
	return t
}

// undisturbed repeats a measurement while the hypervisor takes too much CPU time. The caller keeps the last result.
func (b *bench) undisturbed(what string, measure func() error) error {
	if b.ticks == nil {
		return measure()
	}
	for attempt := 1; ; attempt++ {
		before := b.ticks()
		err := measure()
		after := b.ticks()
		percent := 100 * (after.stolen - before.stolen) / max(1, after.total-before.total)
		if err != nil || percent <= maxStealPercent {
			return err
		}
		if attempt == run.Attempts {
			b.Note("%s: the hypervisor took %.0f %% of the CPU time; giving up, so this result counts", what, percent)
			return nil
		}
		b.Note("%s: the hypervisor took %.0f %% of the CPU time; repeating", what, percent)
	}
}
