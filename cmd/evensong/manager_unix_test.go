// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"context"
	"log/slog"
	"testing"
	"time"
)

// scripted is a daemon that ends after a number of checks.
type scripted struct {
	checks, last int
	done         chan struct{}
	loop         error
	data         func(check int) (uint64, bool)
}

func (s *scripted) Done() <-chan struct{}        { return s.done }
func (s *scripted) DataProgress() (uint64, bool) { return s.data(s.checks) }

func (s *scripted) Progress(context.Context) (uint64, bool, error) {
	if s.checks++; s.checks <= s.last {
		return 0, false, s.loop
	}
	if s.checks == s.last+1 {
		close(s.done)
	}
	return 0, false, context.Canceled
}

// TestHangEndsSignsOfLife: systemd hears nothing from a daemon whose loop or data hangs, but hears a slow one.
func TestHangEndsSignsOfLife(t *testing.T) {
	const checks = 3 * dataChecks
	idle := func(int) (uint64, bool) { return 7, false }
	for _, c := range []struct {
		name   string
		daemon scripted
		want   int
	}{
		{"idle", scripted{data: idle}, checks},
		{"slow data", scripted{data: func(n int) (uint64, bool) { return uint64(n / dataChecks), true }}, checks},
		{"hung data", scripted{data: func(int) (uint64, bool) { return 7, true }}, dataChecks},
		{"hung loop", scripted{data: idle, loop: context.DeadlineExceeded}, 0},
	} {
		hear := listenAsManager(t)
		c.daemon.last, c.daemon.done = checks, make(chan struct{})
		m := &manager{log: slog.New(slog.DiscardHandler)}
		go func() {
			m.watch(&c.daemon, time.Millisecond)
			m.stopping()
		}()
		alive := 0
		for hear() == "WATCHDOG=1" {
			alive++
		}
		if alive != c.want {
			t.Errorf("%s: %d signs of life, want %d", c.name, alive, c.want)
		}
	}
}
