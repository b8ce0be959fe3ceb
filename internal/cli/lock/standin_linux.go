// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"

	"evensong/internal/cli"
)

// standIn is the holder's end of the link. It is nil in all other processes.
var standIn *relay

// NeedsStandIn reports whether the caller must call [StandIn] instead of running the job. A job with other streams than
// those of the process is part of another program, which has its own command line.
func (j *Job) NeedsStandIn() bool {
	return standIn == nil && j.Stdin == os.Stdin && j.Stdout == os.Stdout && j.Stderr == os.Stderr && canHelp()
}

// Pid returns the process that the user has started.
func Pid() int {
	if standIn != nil {
		return os.Getppid()
	}
	return os.Getpid()
}

// StandIn runs the command line of this process again, in a holder, and relays signals to it. The error has the exit
// status. If a signal to this process has ended the command, this process dies by it, too: only then does a shell end
// its script after Ctrl-C.
func StandIn() error {
	runtime.LockOSThread() // the holder ends with this thread
	defer runtime.UnlockOSThread()
	signals := catch()
	defer signal.Stop(signals)
	signal.Notify(signals, syscall.SIGCHLD)
	c := helper(holderName, syscall.SIGKILL)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	holder, err := startHelper(c, os.Args, message{})
	if err != nil {
		return fmt.Errorf("start %s: %w", holderName, err)
	}
	defer holder.file.Close()
	// The command inherits ignored signals, but may catch them: a server under nohup reloads on SIGHUP.
	signal.Notify(signals, forwarded()...)

	var received []syscall.Signal
	status := -1
	for status < 0 {
		sig := (<-signals).(syscall.Signal)
		if sig != syscall.SIGCHLD {
			holder.send(message{Signal: sig})
		}
		if !slices.Contains(received, sig) {
			received = append(received, sig)
		}
		reap(func(pid int, w syscall.WaitStatus) { // process 1 has other children, too
			if pid == c.Process.Pid {
				status = exitStatus(w)
			}
		})
	}
	if status == 0 {
		return nil
	}
	sig := syscall.Signal(status - exitSignal)
	if slices.Contains(received, sig) {
		dieBy(sig)
	}
	return cli.Exit(status, errors.New(""))
}

// A relay receives the signals of the stand-in.
type relay struct {
	signals chan os.Signal
	wanted  atomic.Bool // a job reads the signals
}

// listenToStandIn starts a relay. Until a job reads the signals, they act on this process: they end its attempt to
// connect.
func listenToStandIn(l *link) *relay {
	r := &relay{signals: make(chan os.Signal, signalQueue)}
	go func() {
		for {
			m, err := l.receive()
			switch {
			case err != nil:
				return
			case r.wanted.Load():
				r.signals <- m.Signal
			default:
				_ = syscall.Kill(os.Getpid(), m.Signal) // a process may always signal itself
			}
		}
	}()
	return r
}

// relayedSignals returns the signals of the stand-in, or nil if there is none.
func relayedSignals() <-chan os.Signal {
	if standIn == nil {
		return nil
	}
	standIn.wanted.Store(true)
	return standIn.signals
}
