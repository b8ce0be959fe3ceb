// SPDX-License-Identifier: Apache-2.0

//go:build !darwin && !windows

package scrape

import (
	"cmp"

	"github.com/prometheus/procfs"
)

func readProcess(add func(resource, float64)) {
	self, err := procfs.Self()
	if err != nil {
		return
	}
	stat, err := self.Stat()
	if err == nil {
		add(cpuSeconds, stat.CPUTime())
		add(residentBytes, float64(stat.ResidentMemory()))
		add(virtualBytes, float64(stat.VirtualMemory()))
		start, err := stat.StartTime()
		if err == nil {
			add(startTime, start)
		}
	}
	files, err := self.FileDescriptorsLen()
	if err == nil {
		add(openFiles, float64(files))
	}
	limits, err := self.Limits()
	if err == nil {
		add(maxFiles, float64(limits.OpenFiles))
		add(maxVirtual, float64(limits.AddressSpace))
	}
	network, err := self.Netstat()
	if err == nil {
		add(receivedBytes, *cmp.Or(network.InOctets, new(0.0)))
		add(sentBytes, *cmp.Or(network.OutOctets, new(0.0)))
	}
}
