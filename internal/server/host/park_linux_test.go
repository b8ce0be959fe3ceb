// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The program's timers and sockets need a thread in Go's poller, also after that thread has left it to run the loop.
func TestProgramRunsAfterParking(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection needs preemption
	cfg := local(LoopEpoll)
	cfg.ownProc = true
	h := start(t, cfg, &echo{})
	do(t, h, func() {
		l := h.core.shell.(*epollLoop)
		// The watchdog must not rest, because waking it would also wake a thread.
		l.dog.work()
		l.parked = true
		wait := func(typical, limit time.Duration) int {
			l.slept = typical
			l.tick()
			events, errno := l.wait(l.now + limit)
			if errno != 0 {
				t.Error(errno)
			}
			return events
		}
		_, _ = readNow(l.event, make([]byte, 8)) // the signal for this function
		fired := make(chan struct{})
		time.AfterFunc(100*time.Millisecond, func() {
			l.wake()
			close(fired)
		})
		wait(longSleep, 50*time.Millisecond)
		l.park.fired()
		withoutPreemption(t, func() {
			if wait(0, 10*time.Second) == 0 {
				t.Error("the program's timer did not fire while the loop waited in the kernel")
			}
		})
		<-fired
	})
}

// withoutPreemption blocks the signal of the runtime's monitor, which would hide a stall by ending it after 10 ms.
func withoutPreemption(t *testing.T, f func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	mask := func(how int) {
		var signals unix.Sigset_t
		signals.Val[0] = 1 << (unix.SIGURG - 1)
		err := unix.PthreadSigmask(how, &signals, nil)
		if err != nil {
			t.Error(err)
		}
	}
	mask(unix.SIG_BLOCK)
	defer mask(unix.SIG_UNBLOCK)
	f()
}
