// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/cli/latency"
)

// delaySyncs makes each later fsync and fdatasync of this process wait first, so that the logs of all systems get the
// same slow disk. A seccomp filter reports only these calls, and so costs far less CPU time than a tracer.
func delaySyncs(delay time.Duration) error {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("slow syncs need root and Linux 5.19: seccomp: %w", errno)
	}
	go resumeSyncs(listener, delay)
	return nil
}

// resumeSyncs lets each reported call continue after the delay. An ioctl fails only if a signal has interrupted it or
// the reported call, and that call is then reported again.
func resumeSyncs(listener uintptr, delay time.Duration) {
	for {
		var call [10]uint64 // struct seccomp_notif, which begins with an ID
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errno != 0 {
			continue
		}
		go func() {
			latency.Nap(delay)
			answer := struct { // struct seccomp_notif_resp
				id, result   uint64
				errno, flags uint32
			}{id: call[0], flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for errno := unix.EINTR; errno == unix.EINTR; {
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND,
					uintptr(unsafe.Pointer(&answer)))
			}
		}()
	}
}
