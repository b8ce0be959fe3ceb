// SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
)

// service connects the daemon to the service manager of Windows; nil: the process is no such service. Like signals, it
// belongs to the whole process.
var service *serviceLink

// serviceLink has the requests of the service manager, and the daemon's answer.
type serviceLink struct {
	stop, reload chan os.Signal
	ready        chan struct{} // closed when the daemon serves clients
}

func newServiceLink() *serviceLink {
	return &serviceLink{stop: make(chan os.Signal, 1), reload: make(chan os.Signal, 1), ready: make(chan struct{})}
}

// crashFile of the state directory gets the stack traces of a crash, because a service has no standard error.
const crashFile = "crash.log"

// started reports that the daemon runs. Without a service, it does nothing.
func (s *serviceLink) started(stateDir string, log *slog.Logger) {
	if s == nil {
		return
	}
	defer close(s.ready)
	if stateDir == "" {
		return
	}
	f, err := os.OpenFile(filepath.Join(stateDir, crashFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		err = debug.SetCrashOutput(f, debug.CrashOptions{})
		f.Close() // the runtime has its own handle
	}
	if err != nil {
		log.Warn("cannot open the log file for crashes; check the state directory", "reason", err.Error())
	}
}
