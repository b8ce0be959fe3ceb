// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"slices"
	"testing"

	"golang.org/x/sys/windows/svc"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/server/logging"
)

// TestServiceShutdown: a slow start and a slow stop report progress. Of the two notices of a shutdown, the daemon gets
// one, because a second signal would stop it at once.
func TestServiceShutdown(t *testing.T) {
	exit, code := make(chan int), make(chan uint32)
	requests, report := make(chan svc.ChangeRequest), make(chan svc.Status)
	h := &serviceHandler{link: newServiceLink(), run: func() int { return <-exit }}
	go func() {
		_, c := h.Execute(nil, requests, report)
		code <- c
	}()
	progresses := func(state svc.State) {
		t.Helper()
		if a, b := <-report, <-report; a.State != state || b.State != state || b.CheckPoint <= a.CheckPoint {
			t.Fatalf("got %+v and %+v, want progress in state %d", a, b, state)
		}
	}
	progresses(svc.StartPending)
	close(h.link.ready)
	status := <-report
	for status.State == svc.StartPending {
		status = <-report
	}
	if status.State != svc.Running || status.Accepts&svc.AcceptShutdown == 0 {
		t.Fatalf("after the start: %+v", status)
	}
	requests <- svc.ChangeRequest{Cmd: svc.PreShutdown}
	if s := <-h.link.stop; s.String() != "system shutdown" {
		t.Errorf("the daemon gets %v", s)
	}
	progresses(svc.StopPending)
	for sent := false; !sent; {
		select {
		case requests <- svc.ChangeRequest{Cmd: svc.Shutdown}:
			sent = true
		case <-report:
		}
	}
	exit <- cli.ExitFailure
	for {
		select {
		case <-report:
		case c := <-code:
			if c != cli.ExitFailure || len(h.link.stop) != 0 {
				t.Errorf("exit code %d, and %d more signals", c, len(h.link.stop))
			}
			return
		}
	}
}

// eventTypes records the types of events.
type eventTypes chan string

func (e eventTypes) Info(uint32, string) error    { e <- "info"; return nil }
func (e eventTypes) Warning(uint32, string) error { e <- "warning"; return nil }
func (e eventTypes) Error(uint32, string) error   { e <- "error"; return nil }

// TestServiceEvents: an event has the level of its line, in both formats, whatever the line's text says.
func TestServiceEvents(t *testing.T) {
	for _, cfg := range []config.Log{{}, {TimeStamp: true}} {
		types := make(eventTypes, 4)
		l, _ := logging.Open(cfg, "", eventWriter{types})
		l.Logger().Info("ready", "reason", "] level=ERROR")
		l.Logger().Warn("ready")
		l.Logger().Error("ready", "level", "INFO")
		got := []string{<-types, <-types, <-types}
		io.WriteString(eventWriter{types}, "evensong: no such file\n")
		if got = append(got, <-types); !slices.Equal(got, []string{"info", "warning", "error", "error"}) {
			t.Errorf("%+v: %v", cfg, got)
		}
	}
}
