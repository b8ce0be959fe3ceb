// SPDX-License-Identifier: Apache-2.0

package scrape

// A resource is a series about the process.
type resource struct{ name, help string }

var (
	cpuSeconds    = resource{"process_cpu_seconds_total", "User and system CPU time."}
	startTime     = resource{"process_start_time_seconds", "Start of the process, in Unix time."}
	openFiles     = resource{"process_open_fds", "Open file descriptors."}
	maxFiles      = resource{"process_max_fds", "Limit of open file descriptors."}
	residentBytes = resource{"process_resident_memory_bytes", "Resident memory."}
	virtualBytes  = resource{"process_virtual_memory_bytes", "Virtual memory."}
	maxVirtual    = resource{"process_virtual_memory_max_bytes", "Limit of virtual memory."}
	receivedBytes = resource{"process_network_receive_bytes_total", "Bytes received in the network namespace."}
	sentBytes     = resource{"process_network_transmit_bytes_total", "Bytes sent in the network namespace."}
)

// AddProcess adds the series process_*. It omits those that the system does not report.
func (s Set) AddProcess() {
	readProcess(func(r resource, value float64) { s.addPlain(r.name, r.help, value) })
}
