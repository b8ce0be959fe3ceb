// SPDX-License-Identifier: Apache-2.0

//go:build unix

package lock

import (
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// forwarded returns the signals that go to the command. SIGPIPE is not among them: the holder's own writes raise it.
func forwarded() []os.Signal {
	list := []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGALRM, syscall.SIGTERM, syscall.SIGWINCH,
	}
	const firstRealTime, lastRealTime = 35, 64 // Go reserves the three before
	for sig := syscall.Signal(firstRealTime); runtime.GOOS == "linux" && sig <= lastRealTime; sig++ {
		list = append(list, sig)
	}
	return list
}

// attributes put a command into a process group of its own. If this program is in the foreground of the terminal, the
// group goes there. But if the output goes elsewhere, as in "evensong lock ... | less", the next program needs the
// terminal. The caller calls back when the group has ended.
func attributes(stdin io.Reader, stdout io.Writer) (a *syscall.SysProcAttr, back func()) {
	a = &syscall.SysProcAttr{Setpgid: true}
	endWithThread(a)
	own := unix.Getpgrp()
	front := func(stream any) bool {
		f, ok := stream.(*os.File)
		if !ok {
			return false
		}
		group, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
		return err == nil && group == own
	}
	// Ctrl-Z would stop only one of this program and the command, so both ignore it.
	signal.Ignore(syscall.SIGTSTP)
	if !front(stdin) || !front(stdout) {
		return a, func() {}
	}
	terminal := int(stdin.(*os.File).Fd())
	a.Foreground, a.Ctty = true, terminal
	signal.Ignore(syscall.SIGTTOU) // it would stop this program when it takes the terminal back
	return a, func() {
		_ = unix.IoctlSetPointerInt(terminal, unix.TIOCSPGRP, own) // the terminal may be closed
		signal.Reset(syscall.SIGTTOU)
	}
}

// send sends a signal to a command, or to its process group. They may have ended already.
func send(p *os.Process, sig os.Signal) {
	if !spreads(sig) && sig != syscall.SIGKILL {
		_ = p.Signal(sig)
		return
	}
	_ = syscall.Kill(-p.Pid, sig.(syscall.Signal))
	_ = syscall.Kill(-p.Pid, syscall.SIGCONT) // the terminal may have stopped them
}

// remains reports whether a process group has processes after its command has ended.
func remains(p *os.Process) bool { return syscall.Kill(-p.Pid, 0) == nil }
