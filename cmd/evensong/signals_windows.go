// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"syscall"
)

// terminationSignals has SIGTERM, which stands for a closed console, a logoff and a shutdown.
var terminationSignals = []os.Signal{os.Interrupt, syscall.SIGTERM}

// reloadRequest names the cause of a reload in the log.
const reloadRequest = "paramchange"

// hangups returns the requests of the service manager to reload. A process in a console gets none.
func hangups() (<-chan os.Signal, func()) {
	if service == nil {
		return nil, func() {}
	}
	return service.reload, func() {}
}

// surviveClosedPipes does nothing: there is no such signal.
func surviveClosedPipes() {}

// inForeground is true: each process may read from its console.
func inForeground(*os.File) bool { return true }
