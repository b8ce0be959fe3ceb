// SPDX-License-Identifier: Apache-2.0

package host

import (
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
)

// The loop turns once a millisecond, in a process that uses some whole cores. Then comes one longer gap.
func TestOnlyOwnWorkIsBusy(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name      string
		cores     time.Duration
		gap, used time.Duration
		want      bool
	}{
		{"full load", 1, 2 * ms, 4 * ms, false},
		{"stopped", 1, 35 * ms, ms, false},
		{"stopped at a high load", 16, 35 * ms, ms, false},
		{"a large list", 1, 20 * ms, 15 * ms, true},
	} {
		var w workMeter
		now := 20 * ms
		used := time.Second
		processCPU := func() time.Duration { return used }
		for range 99 {
			now += ms
			used += c.cores * ms
			if w.isBusy(now, processCPU) {
				t.Fatalf("busy at %v, although the loop is prompt", now)
			}
		}
		used += c.used
		if w.isBusy(now+c.gap, processCPU) != c.want {
			t.Errorf("%s: want %v", c.name, c.want)
		}
	}
}

// Without roll calls, the meter forgets its last sample. Otherwise it would see one long pause after a reload.
func TestWorkIsMeasuredOnlyForRollCalls(t *testing.T) {
	const now = time.Second
	for setting, want := range map[membership.RollCall]time.Duration{
		membership.RollCallAuto: now,
		membership.RollCallOff:  0,
	} {
		cfg := node.Config{Me: evs.ProcID{Name: "a", Inc: 1}}
		cfg.Membership.RollCall = setting
		m, err := node.New(cfg, rand.New(rand.NewPCG(1, 1)), 0)
		if err != nil {
			t.Fatal(err)
		}
		c := &core{cfg: &Config{}, node: m, now: now, work: workMeter{lastTurn: now, sampledAt: now - busyGap}}
		c.cfg.setDefaults()
		c.noteWork()
		if c.work.sampledAt != want {
			t.Errorf("setting %v: the last sample is from %v, want %v", setting, c.work.sampledAt, want)
		}
	}
}

// After a reload that enables roll calls, the meter does not know the recent work. The daemon counts as busy once.
func TestDaemonIsBusyWhenRollCallsBegin(t *testing.T) {
	c := bareCore(t, nil)
	c.now = time.Second
	c.noteWork()
	idle := func() time.Duration { return 0 }
	if !c.work.isBusy(c.now+busyGap, idle) || c.work.isBusy(c.now+2*busyGap, idle) {
		t.Error("the daemon must be busy in the first turn, and not in the second")
	}
}
