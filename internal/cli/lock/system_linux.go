// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// monotonic reads a clock that all processes share.
func monotonic() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // Linux always has this clock
	return time.Duration(t.Nano())
}

// canAdopt reports whether the system lets a process adopt the orphans among its descendants.
func canAdopt() bool {
	var adopts int32
	_, _, errno := syscall.Syscall(syscall.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&adopts)), 0)
	return errno == 0
}

// nestedNamespace reports whether /proc belongs to an outer process namespace. It then lists several numbers for this
// process.
func nestedNamespace() bool {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "\nNSpid:")
	line, _, _ := strings.Cut(rest, "\n")
	return len(strings.Fields(line)) > 1
}

// An action has room for the kernel's struct sigaction. The zero value is the default action of a signal.
type action [8]uint64

// sigaction sets and reads the action of a signal. Package signal cannot restore the default action.
func sigaction(sig syscall.Signal, set, old *action) {
	const setBytes = 8
	_, _, _ = syscall.RawSyscall6(syscall.SYS_RT_SIGACTION, uintptr(sig),
		uintptr(unsafe.Pointer(set)), uintptr(unsafe.Pointer(old)), setBytes, 0, 0) // the arguments are valid
}

// ignoreStops keeps the terminal from stopping this process, until the caller calls restore.
func ignoreStops() (restore func()) {
	old := map[syscall.Signal]*action{syscall.SIGTSTP: {}, syscall.SIGTTIN: {}, syscall.SIGTTOU: {}}
	for sig, a := range old {
		sigaction(sig, nil, a)
		signal.Ignore(sig)
	}
	return func() {
		for sig, a := range old {
			sigaction(sig, a, nil)
		}
	}
}

// dieBy ends this process with a signal. It returns if the signal ends no process, and in process 1.
func dieBy(sig syscall.Signal) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // a core dump would replace that of the command
	sigaction(sig, &action{}, nil)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), sig) // the caller has an exit status for a failure
}
