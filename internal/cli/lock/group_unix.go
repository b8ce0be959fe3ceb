// SPDX-License-Identifier: Apache-2.0

//go:build unix

package lock

import (
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Signals end a job.
var Signals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}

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
	if !front(stdin) || !front(stdout) {
		return a, func() {}
	}
	terminal := int(stdin.(*os.File).Fd())
	a.Foreground, a.Ctty = true, terminal
	// The shell would not notice that Ctrl-Z stops the command, so the command ignores it too. SIGTTOU would stop this
	// program when it takes the terminal back.
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTOU)
	return a, func() {
		_ = unix.IoctlSetPointerInt(terminal, unix.TIOCSPGRP, own) // the terminal may be closed
		signal.Reset(syscall.SIGTSTP, syscall.SIGTTOU)
	}
}

// send sends a signal to the process group of a command.
func send(p *os.Process, sig os.Signal) { _ = syscall.Kill(-p.Pid, sig.(syscall.Signal)) } // it may have ended already

// remains reports whether a process group has processes after its command has ended.
func remains(p *os.Process) bool { return syscall.Kill(-p.Pid, 0) == nil }
