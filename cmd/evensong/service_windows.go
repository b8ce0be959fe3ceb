// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/eventlog"

	"evensong/internal/cli"
)

const (
	// eventSource names the daemon in the Application log. The service itself can have any name.
	eventSource = "evensong"
	// eventID is the number of each event. A source that eventcreate has registered shows events 1 to 1000 as text.
	eventID = 1
	// eventBytes bounds the text of an event. Windows refuses one of more than 31,839 characters.
	eventBytes = 30000
	// pendingPause is the time between two reports of progress while the daemon starts or stops.
	pendingPause = time.Second
)

// runService runs the daemon as a service, if the service manager has started this process.
func runService(args []string) (code int, ok bool) {
	if programName(args) != "spread" && (len(args) < 2 || args[1] != "serve") {
		return 0, false
	}
	if is, err := svc.IsWindowsService(); err != nil || !is {
		return 0, false
	}
	log := io.Discard
	if events, err := eventlog.Open(eventSource); err == nil {
		log = eventWriter{events}
	}
	service = newServiceLink()
	h := &serviceHandler{link: service, run: func() int { return run(args, strings.NewReader(""), log, log) }}
	if err := svc.Run(eventSource, h); err != nil {
		fmt.Fprintf(log, "evensong: cannot connect to the service manager: %v\n", err)
		return cli.ExitFailure, true
	}
	return h.code, true
}

// serviceHandler translates between the service manager and the daemon.
type serviceHandler struct {
	link *serviceLink
	run  func() int // runs the daemon, and returns its exit status
	code int
}

// Execute implements svc.Handler. The exit status of the daemon becomes the exit code of the service.
func (h *serviceHandler) Execute(_ []string, requests <-chan svc.ChangeRequest, report chan<- svc.Status) (bool, uint32) {
	ended := make(chan int, 1)
	go func() { ended <- h.run() }()
	status, ready := pending(svc.StartPending), h.link.ready
	for {
		report <- status
		var progress <-chan time.Time
		if status.State != svc.Running {
			progress = time.After(pendingPause)
		}
		select {
		case h.code = <-ended:
			return true, uint32(h.code)
		case <-progress:
			status.CheckPoint++
		case <-ready:
			// At a shutdown, Windows waits longer for services that accept the early notice.
			const accepts = svc.AcceptStop | svc.AcceptPreShutdown | svc.AcceptShutdown | svc.AcceptParamChange
			status, ready = svc.Status{State: svc.Running, Accepts: accepts}, nil
		case r := <-requests:
			if status.State == svc.Running && h.forward(r.Cmd) {
				status = pending(svc.StopPending)
			}
		}
	}
}

func pending(state svc.State) svc.Status {
	return svc.Status{State: state, CheckPoint: 1, WaitHint: uint32(10 * pendingPause.Milliseconds())}
}

// forward gives a request to the running daemon, and reports whether the daemon stops.
func (h *serviceHandler) forward(cmd svc.Cmd) (stops bool) {
	switch cmd {
	case svc.Stop:
		h.link.stop <- serviceRequest("service stop")
		return true
	case svc.PreShutdown, svc.Shutdown:
		h.link.stop <- serviceRequest("system shutdown")
		return true
	case svc.ParamChange:
		select {
		case h.link.reload <- serviceRequest(reloadRequest):
		default: // a reload is waiting, and will read the same file
		}
	}
	return false
}

// serviceRequest is a request of the service manager, as an os.Signal.
type serviceRequest string

func (r serviceRequest) String() string { return string(r) }
func (serviceRequest) Signal()          {}

// eventWriter is the standard error of a service. Each Write becomes an event of the Application log.
type eventWriter struct {
	log interface {
		Info(id uint32, text string) error
		Warning(id uint32, text string) error
		Error(id uint32, text string) error
	}
}

// logLevel finds the level in a line of the log, which is JSON or text.
var logLevel = regexp.MustCompile(`(?:"level":"|\] level=)([A-Z]+)`)

func (w eventWriter) Write(b []byte) (int, error) {
	report := w.log.Error // a text without a level says why the program ends
	if level := logLevel.FindSubmatch(b); level != nil {
		switch string(level[1]) {
		case "DEBUG", "INFO":
			report = w.log.Info
		case "WARN":
			report = w.log.Warning
		}
	}
	return len(b), report(eventID, strings.TrimSpace(string(b[:min(len(b), eventBytes)])))
}
