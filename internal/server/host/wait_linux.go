// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/server/goruntime"
)

// sleep waits until an event or a deadline, and returns the number of events.
func (l *epollLoop) sleep() (int, error) {
	until := l.next()
	if l.acceptAt != 0 {
		until = min(until, l.acceptAt)
	}
	if l.starvedAt != 0 {
		until = min(until, l.starvedAt)
	}
	if l.count > 0 {
		until = min(until, max(l.sweepAt, l.now))
	}
	due := until
	if l.queued() {
		until = 0
	}
	l.tick()
	l.gate()
	l.yield()
	if !l.gated && !l.mail.listen() {
		until = 0
	}
	before := l.now
	due = max(due, before) // a deadline in the past means "at once"
	n, err := l.wait(until)
	if err != 0 {
		return 0, os.NewSyscallError("epoll_wait", err)
	}
	l.tick()
	if l.parked && due < forever/2 && l.now > due {
		l.dog.overslept(l.now - due)
	}
	l.slept += (min(l.now-before, time.Second) - l.slept) / 4
	l.busy = !l.hasTime()
	l.stats.Wakeups.Add(1)
	return n, nil
}

// pollTime is how long the loop polls for a requested token before it sleeps: about the time until the token comes.
// Waking up may take as long again. Longer polling gains nothing. Polling before every sleep gains as much again, for a
// quarter more processor time.
const pollTime = 100 * time.Microsecond

// turnTime is shorter than the time after which Go's runtime takes a processor from a goroutine that keeps it.
const turnTime = 8 * time.Millisecond

// crowdedTime is how long the loop does not yield to pipes after a yield has taken turnTime. The program's goroutines
// then occupy all processors, and the whole ring would wait for them after each delivery.
const crowdedTime = time.Second

// yield occasionally lets the runtime's scheduler run, to show that this goroutine does not keep its processor.
// Otherwise the runtime's monitor takes the processor away, and checks again every 20 µs for a while: a thousand
// wake-ups in a second that hinder other programs. For a loop that is not busy, this would cost more than the monitor.
//
// The loop also yields to a lone caller that it has woken, and to the reader of a pipe. Another thread takes such a
// goroutine only after a sleep.
func (l *epollLoop) yield() {
	isDue := l.slept < longSleep/8 && l.now-l.yielded >= turnTime
	hasWokenPipe := l.wrotePipe && l.now >= l.crowdedTill
	if l.endedCalls == 1 || hasWokenPipe || isDue {
		l.yielded = l.now
		runtime.Gosched()
		l.tick()
		if l.now-l.yielded >= turnTime {
			l.crowdedTill = l.now + crowdedTime
		}
	}
	l.endedCalls = 0
	l.wrotePipe = false
}

// wait waits until an event or a given time, and returns the number of events.
func (l *epollLoop) wait(until time.Duration) (int, syscall.Errno) {
	idle := l.slept >= longSleep
	if idle != l.parked {
		if l.parked = idle; idle {
			l.dog.rest()
		} else {
			l.dog.work()
			replacePoller()
			l.procs = goruntime.Processors()
		}
	}
	if n, errno := l.pollForToken(until); n > 0 || errno != 0 {
		return n, errno
	}
	for !idle && !l.noWait2 && until > l.now {
		var ts unsafe.Pointer
		if d := until - l.now; d < forever/2 {
			l.timeout.sec, l.timeout.nsec = int64(d/time.Second), int64(d%time.Second)
			ts = unsafe.Pointer(&l.timeout)
		}
		n, errno := l.block(ts)
		switch errno {
		case unix.EINTR:
			l.tick()
		case unix.ENOSYS, unix.EPERM:
			l.noWait2 = true // an old kernel, or a container without this call
		default:
			return n, errno
		}
	}
	if !idle || until <= l.now {
		if n, errno := pollNow(l.ep, l.events[:]); n > 0 || errno != 0 || until <= l.now {
			return n, errno
		}
	}
	return l.waitParked(until) // it polls first
}

// pollForToken polls for a moment if a token was requested, and returns the number of events. It does not poll beside
// busy goroutines, because each yield would give their threads a whole time slice.
func (l *epollLoop) pollForToken(until time.Duration) (int, syscall.Errno) {
	if l.procs < 2 || !l.hasTime() || !l.m.TokenAsked() || goruntime.IsLoaded() {
		return 0, 0
	}
	for end := min(until, l.now+pollTime); l.now < end; l.tick() {
		if n, errno := pollNow(l.ep, l.events[:]); n > 0 || errno != 0 {
			return n, errno
		}
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // the daemon with the token may need this processor
	}
	return 0, 0
}

// block waits in the kernel for at most a timespec; nil: without end. If the process runs only a daemon, or has more of
// Go's processors than it needs (MaxProcs), the loop keeps its processor meanwhile. Otherwise the runtime's monitor
// takes it away and gives it back, and wakes a thousand times a second for that. Work that needs all processors, such
// as the garbage collector's, interrupts the wait.
func (l *epollLoop) block(timeout unsafe.Pointer) (int, syscall.Errno) {
	events := unsafe.Pointer(&l.events[0])
	if !l.cfg.ownProc || l.procs < 2 || l.tls.config.Load() != nil {
		n, _, errno := unix.Syscall6(unix.SYS_EPOLL_PWAIT2, uintptr(l.ep), uintptr(events), uintptr(len(l.events)), uintptr(timeout), 0, 0)
		return int(n), errno
	}
	l.kept++
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT2, uintptr(l.ep), uintptr(events), uintptr(len(l.events)), uintptr(timeout), 0, 0)
	if errno == unix.EINTR {
		runtime.Gosched()
	}
	return int(n), errno
}

// pollNow returns the number of present events of an epoll.
func pollNow(ep int, events []unix.EpollEvent) (int, syscall.Errno) {
	for {
		n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(ep), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0, 0)
		if errno != unix.EINTR {
			return int(n), errno
		}
	}
}

// hasTime reports whether the loop mostly sleeps. Then it may spend more time on a message than it could on many.
func (l *epollLoop) hasTime() bool { return l.slept >= longSleep/4 }

// gate selects whether clients wake the loop. While the token of an idle ring is near, clients' messages must wait for
// it anyway. So the loop reads them when the token comes, and saves a wake-up for each. If the token does not come, the
// machine's next deadline wakes the loop, and TokenNear is false again.
func (l *epollLoop) gate() {
	near := l.m.TokenNear(l.now)
	if near == l.gated {
		return
	}
	l.gated = near
	var events uint32
	if !near {
		events = unix.EPOLLIN
	}
	l.setInterest(l.clientsEP, events)
}
