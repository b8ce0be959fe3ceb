// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"testing"

	"evensong/internal/testing/testrig"
)

// startOn starts a daemon that stops with the test. These tests cannot use package testdaemon, which imports this one.
// Without a state directory or a file, the data is in memory.
func startOn(ctx context.Context, t testing.TB, rig *testrig.Rig, cfg Config, edits ...testrig.Edit) *Daemon {
	t.Helper()
	cfg.DataInMemory = cfg.DataInMemory || (cfg.StateDir == "" && cfg.file == nil)
	return startAsGiven(ctx, t, rig, cfg, edits...)
}

// startAsGiven is startOn without the default for the data.
func startAsGiven(ctx context.Context, t testing.TB, rig *testrig.Rig, cfg Config, edits ...testrig.Edit) *Daemon {
	t.Helper()
	cfg.TokenTimeout = cmp.Or(cfg.TokenTimeout, rig.TokenTimeout)
	d, err := Start(rig.Context(ctx, edits...), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// startOnSockets starts a daemon in real time, with stretched deadlines.
func startOnSockets(ctx context.Context, t testing.TB, cfg Config) *Daemon {
	t.Helper()
	return startOn(ctx, t, testrig.OnSockets(t), cfg)
}

// startWithDefaultTimers is startOnSockets for tests of the default timers. A pause can break the daemon's ring.
func startWithDefaultTimers(ctx context.Context, t *testing.T, cfg Config) *Daemon {
	t.Helper()
	rig := testrig.OnSockets(t)
	rig.TokenTimeout = 0
	return startOn(ctx, t, rig, cfg)
}
