// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// listedCluster has daemons whose files list the first ones. A daemon beyond those lists all.
func listedCluster(t *testing.T, seed uint64, daemons, listed int) *cluster {
	c := newCluster(t, seed, daemons)
	c.tweak = func(i int, cfg *Config) {
		if i < listed {
			cfg.Peers = cfg.Peers[:listed]
		}
		for k := range cfg.Peers {
			cfg.Listed = append(cfg.Listed, fmt.Sprintf("d%02d", k))
		}
	}
	return c
}

// Each veto alone would leave a ring that can commit. Together, or in the order of the file, they leave none.
func TestVetoesKeepTheBestRing(t *testing.T) {
	for _, row := range []struct {
		name    string
		daemons int
		running []int
		voters  []string
		isLossy func(from, to int) bool
		need    int // of the running daemons in one ring
	}{
		{"first daemon", 4, []int{0, 1, 2, 3}, nil, func(from, to int) bool { return from == 0 && to >= 2 }, 3},
		{"circle", 5, []int{0, 1, 2, 3, 4}, nil, func(from, to int) bool { return to == (from+1)%5 }, 3},
		{"voters", 7, []int{0, 1, 3}, []string{"d00", "d01", "d02"},
			func(from, to int) bool { return from == 1 && to == 0 }, 3},
	} {
		c := listedCluster(t, 1, row.daemons, row.daemons)
		for _, i := range row.running {
			c.start(i)
			c.nodes[i].m.table.SetDataVoters(row.voters, true)
		}
		c.Pass(3 * time.Second)
		c.loseHalf(row.isLossy)
		c.Pass(15 * time.Second)
		isInRing := func(i int) bool {
			return c.nodes[i].m.State() == StateOperational && len(c.nodes[i].members) >= row.need
		}
		percent := 0
		for range 100 {
			c.Pass(200 * time.Millisecond)
			if slices.ContainsFunc(row.running, isInRing) {
				percent++
			}
		}
		if percent < 95 {
			t.Errorf("%s: LOSSY: a ring of %d daemons exists for %d %% of the time", row.name, row.need, percent)
		}
	}
}

// A daemon that no other file lists has another digest. That does not end the preference.
func TestPreferenceIgnoresRemovedDaemon(t *testing.T) {
	c := listedCluster(t, 1, 5, 4)
	c.Cut = func(from, to int) bool { return max(from, to) < 4 && from/2 != to/2 }
	c.startAll(0)
	c.Pass(5 * time.Second)
	c.Cut = func(from, to int) bool { return min(from, to) == 0 && max(from, to) > 1 && max(from, to) < 4 }
	c.Pass(3 * time.Second)
	if len(c.nodes[1].members) != 3 {
		t.Errorf("LIVE-15: the ring is %v", c.nodes[1].members)
	}
}

// A daemon has vetoed a sound one before it stays out. That veto must not delay its return when it is needed.
func TestReturnEndsVetoes(t *testing.T) {
	c := listedRing(t, 1, 3)
	d := c.nodes[0]
	for range 3 {
		c.Pass(time.Second)
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleLate(now, time.Second/2, time.Second/2, fx) })
	}
	c.within(time.Second, "LIVE-13: out", func() bool { return c.together(1, 2) && d.m.detector.StaysOut() })
	d.m.backoffs.Of(d.m.table.Lookup(c.nodes[1].m.cfg.Me.Inc)).vetoUntil = d.local() + time.Minute
	c.kill(2)
	c.within(2*time.Second, "LIVE-13: needed", func() bool { return c.together(0, 1) })
}
