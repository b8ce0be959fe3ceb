// SPDX-License-Identifier: Apache-2.0

package scrape

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

// mostHandles is the fixed limit of Windows for each process.
const mostHandles = 1 << 24

var (
	kernel32       = windows.NewLazySystemDLL("kernel32.dll")
	getMemoryInfo  = kernel32.NewProc("K32GetProcessMemoryInfo")
	getHandleCount = kernel32.NewProc("GetProcessHandleCount")
)

func readProcess(add func(resource, float64)) {
	self := windows.CurrentProcess()
	var created, exited, kernel, user windows.Filetime
	err := windows.GetProcessTimes(self, &created, &exited, &kernel, &user)
	if err == nil {
		ticks := func(f windows.Filetime) int64 { return int64(f.HighDateTime)<<32 | int64(f.LowDateTime) } // of 100 ns
		add(startTime, float64(created.Nanoseconds()/1e9))
		add(cpuSeconds, float64(ticks(kernel)+ticks(user))/1e7)
	}
	var memory struct { // PROCESS_MEMORY_COUNTERS_EX
		_          [2]uint32
		_          uintptr
		workingSet uintptr
		_          [6]uintptr
		private    uintptr
	}
	ok, _, _ := getMemoryInfo.Call(uintptr(self), uintptr(unsafe.Pointer(&memory)), unsafe.Sizeof(memory))
	if ok != 0 {
		add(residentBytes, float64(memory.workingSet))
		add(virtualBytes, float64(memory.private))
	}
	var handles uint32
	ok, _, _ = getHandleCount.Call(uintptr(self), uintptr(unsafe.Pointer(&handles)))
	if ok != 0 {
		add(openFiles, float64(handles))
		add(maxFiles, mostHandles)
	}
}
