// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

var terminationSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM}

// reloadRequest names the cause of a reload in the log.
const reloadRequest = "SIGHUP"

// surviveClosedPipes ignores the signals that would end the program when it writes to a closed pipe, or reads from the
// terminal in the background. The call returns an error instead.
func surviveClosedPipes() { signal.Ignore(syscall.SIGPIPE, syscall.SIGTTIN) }

// hangups returns a channel for SIGHUP, and a function that ends it. Several unread signals count as one. From here on
// a closed terminal does not end the daemon.
func hangups() (<-chan os.Signal, func()) {
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGHUP)
	return ch, func() { signal.Stop(ch) }
}

// inForeground reports whether this process may read from its terminal. The system stops others that try.
func inForeground(terminal *os.File) bool {
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}
