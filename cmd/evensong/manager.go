// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"evensong/internal/server/setup"
)

const (
	// dataChecks is how many checks the replicated data may go without progress: a minute with the unit of the
	// packages. Long work, such as loading a snapshot, reports each of its parts.
	dataChecks = 12
	// extendStart gives the start 90 s from now, which is systemd's default for all of it.
	extendStart = "EXTEND_TIMEOUT_USEC=90000000"
)

// manager informs the service manager, if there is one (systemd's notification socket), of the daemon's state: ready,
// alive, stopping. It reports "alive" only while the loop answers, the token moves in a ring of several, and the daemon
// applies the updates that wait.
type manager struct {
	log  *slog.Logger
	stop chan struct{}
	end  sync.WaitGroup

	extendedAt time.Time // of the last extendStart
}

// loading asks for more time to start, because the daemon has read another part of its data.
func (m *manager) loading() {
	if time.Since(m.extendedAt) >= time.Second {
		m.extendedAt = time.Now()
		m.say(extendStart)
	}
}

// started reports "ready", and from then on "alive" at half the interval that the manager requires.
func (m *manager) started(h *setup.Daemon) {
	m.say(daemon.SdNotifyReady)
	every, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		m.log.Warn("the service manager has set an invalid watchdog interval (WATCHDOG_USEC), so the daemon sends no watchdog messages; correct WatchdogSec in the service unit", "reason", err.Error())
	}
	if every == 0 {
		return
	}
	m.stop = make(chan struct{})
	m.end.Go(func() { m.watch(h, every/2) })
}

// watched is the part of a daemon that watch needs.
type watched interface {
	Done() <-chan struct{}
	Progress(context.Context) (steps uint64, moving bool, err error)
	DataProgress() (steps uint64, moving bool)
}

func (m *manager) watch(h watched, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	var p, data progress
	stalled := 0 // checks since the last step of the data
	for {
		select {
		case <-m.stop:
			return
		case <-h.Done():
			return
		case <-tick.C:
		}
		ctx, cancel := context.WithTimeout(context.Background(), every/2)
		steps, moving, err := h.Progress(ctx)
		cancel()
		if err != nil || !p.well(steps, moving) {
			m.log.Error("the daemon is stuck or getting no CPU time; the service manager will restart it", "moving", moving, "steps", steps)
			continue
		}
		stalled++
		if data.well(h.DataProgress()) {
			stalled = 0
		}
		if stalled >= dataChecks {
			m.log.Error("the daemon is stuck or getting no CPU time; the service manager will restart it",
				"reason", "it applies no updates of the replicated data", "steps", data.steps)
			continue
		}
		m.say(daemon.SdNotifyWatchdog)
	}
}

// progress has the state of a ring, or of the data, at the last check.
type progress struct {
	steps  uint64
	moving bool
}

// well reports whether the daemon works: if it was in a ring of several at the last check and still is, the token has
// moved since.
func (p *progress) well(steps uint64, moving bool) bool {
	well := !moving || !p.moving || steps != p.steps
	p.steps, p.moving = steps, moving
	return well
}

// stopping reports "stopping" and ends the checks.
func (m *manager) stopping() {
	m.say(daemon.SdNotifyStopping)
	if m.stop != nil {
		close(m.stop)
		m.end.Wait()
	}
}

func (m *manager) say(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		m.log.Warn("cannot notify the service manager (NOTIFY_SOCKET)", "reason", err.Error())
	}
}
