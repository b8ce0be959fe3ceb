// SPDX-License-Identifier: Apache-2.0

package scrape

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

func readProcess(add func(resource, float64)) {
	info, err := unix.SysctlKinfoProc("kern.proc.pid", os.Getpid())
	if err == nil {
		add(startTime, float64(info.Proc.P_starttime.Sec))
	}
	var usage unix.Rusage
	err = unix.Getrusage(unix.RUSAGE_SELF, &usage)
	if err == nil {
		add(cpuSeconds, float64(usage.Utime.Nano()+usage.Stime.Nano())/1e9)
	}
	for r, which := range map[resource]int{maxFiles: unix.RLIMIT_NOFILE, maxVirtual: unix.RLIMIT_AS} {
		var limit unix.Rlimit
		err = unix.Getrlimit(which, &limit)
		if err == nil {
			add(r, float64(limit.Cur))
		}
	}
	readFiles(add)
	readMemory(add)
}

// readFiles lists only names, because some kinds of descriptors have no status.
func readFiles(add func(resource, float64)) {
	dir, err := os.Open("/dev/fd")
	if err != nil {
		return
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err == nil {
		add(openFiles, float64(len(names)-1)) // without dir
	}
}

// readMemory makes the system call behind proc_pidinfo, so that it needs no cgo.
func readMemory(add func(resource, float64)) {
	const callPIDInfo, flavorTaskInfo = 2, 4
	var task struct { // proc_taskinfo
		virtual, resident uint64
		_                 [80]byte
	}
	size, _, errno := syscall.Syscall6(syscall.SYS_PROC_INFO, callPIDInfo, uintptr(os.Getpid()), flavorTaskInfo, 0,
		uintptr(unsafe.Pointer(&task)), unsafe.Sizeof(task))
	if errno == 0 && size == unsafe.Sizeof(task) {
		add(residentBytes, float64(task.resident))
		add(virtualBytes, float64(task.virtual))
	}
}
