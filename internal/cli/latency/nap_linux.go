// SPDX-License-Identifier: Apache-2.0

package latency

import (
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sleeper is a kernel timer, for which Go's poller waits.
type sleeper struct {
	fd    int
	file  *os.File // its finalizer closes fd
	conn  syscall.RawConn
	fired func(uintptr) bool
	d     time.Duration
	until time.Time // zero: the timer is not set
}

var sleepers = sync.Pool{New: func() any {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return (*sleeper)(nil)
	}
	s := &sleeper{fd: fd, file: os.NewFile(uintptr(fd), "timer")}
	if s.conn, err = s.file.SyscallConn(); err != nil {
		return (*sleeper)(nil)
	}
	s.fired = s.setOrFired
	return s
}}

// setOrFired sets the timer in the first call, and reports in later calls whether it has fired. The poller resets its
// state of the timer before the first call, so it does not miss the event. Reading the timer is not necessary, because
// setting it again causes a new event.
func (s *sleeper) setOrFired(uintptr) bool {
	if !s.until.IsZero() {
		return time.Until(s.until) <= 0
	}
	s.until = time.Now().Add(s.d)
	at := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(s.d))}
	_, _, errno := unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(s.fd), 0, uintptr(unsafe.Pointer(&at)), 0, 0, 0)
	return errno != 0
}

// Nap sleeps with the precision of the kernel. Go's timers can be a millisecond late, and this would add to latencies
// that count from the time when a message was due. A system call that sleeps would wake the runtime's monitor, which
// would then run several times while the message is in flight.
func Nap(d time.Duration) {
	if d <= 0 {
		return
	}
	s := sleepers.Get().(*sleeper)
	if s == nil {
		t := syscall.NsecToTimespec(int64(d))
		_ = syscall.Nanosleep(&t, nil) // a signal can end it early
		return
	}
	defer sleepers.Put(s)
	s.d, s.until = d, time.Time{}
	_ = s.conn.Read(s.fired)
}
