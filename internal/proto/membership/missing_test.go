// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
)

// A daemon notes the missing daemons once for a configuration, after some seconds. It repeats the note only if others
// are missing, or none. It does not miss daemons that arrive in time, or that a reload has just added.
func TestMissing(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.tweak = func(_ int, cfg *Config) { cfg.Daemons = []string{"d00", "d01", "d02"} }
	said := func() (out [][]string) {
		for _, n := range c.nodes[0].notes {
			if n.Kind == NoteMissing {
				out = append(out, n.Missing)
			}
		}
		return out
	}
	want := [][]string{}
	check := func(what string, more ...[]string) {
		t.Helper()
		want = append(want, more...)
		if got := said(); !slices.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("%s: noted %v, want %v", what, got, want)
		}
	}
	c.start(0)
	c.Pass(missingAfter / 2)
	check("too early")
	c.Pass(missingAfter)
	check("alone", []string{"d01", "d02"})
	c.Pass(time.Minute)
	check("said already")
	c.start(1)
	c.Pass(2 * missingAfter)
	check("one has come", []string{"d02"})
	c.start(2)
	c.Pass(2 * missingAfter)
	check("all have come", nil)
	c.kill(1)
	c.Pass(2 * missingAfter)
	check("one has gone", []string{"d01"})
	c.nodes[0].input(func(now time.Duration, fx *Effects) {
		next := c.nodes[0].m.cfg
		next.Daemons = []string{"d00", "d02", "d03"}
		c.nodes[0].m.Reconfigure(now, next, fx)
	})
	c.Pass(missingAfter / 2)
	check("just listed")
	c.Pass(missingAfter)
	check("listed and not there", []string{"d03"})
	partition := func(components map[string]int) {
		c.nodes[0].input(func(now time.Duration, fx *Effects) { c.nodes[0].m.SetPartition(now, components) })
	}
	partition(map[string]int{"d02": 1})
	c.kill(2)
	c.Pass(3 * missingAfter)
	check("an operator's partition")
	if got := CausesText(c.nodes[0].m.Causes()); got != "an operator's partition has separated the member (d02)" {
		t.Errorf("the cause is %s", got)
	}
	partition(nil)
	c.Pass(missingAfter / 2)
	check("healed just now")
	c.Pass(missingAfter)
	check("healed and not there", []string{"d02", "d03"})
}

// A running peer counts as probing. A killed peer stops to count long before the daemon forgets it.
func TestPeerProbing(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const daemons = 20
	c := newCluster(t, 1, daemons)
	for i := range daemons {
		c.start(i)
	}
	c.Pass(10 * time.Second)
	m := c.nodes[0].m
	check := func(want bool) {
		t.Helper()
		peers := m.Peers(c.Now)
		if i := slices.IndexFunc(peers, func(p Peer) bool { return p.Name == "d01" }); i < 0 || peers[i].Probing != want {
			t.Fatalf("want d01 with Probing %v: %+v", want, peers)
		}
	}
	for range 20 {
		c.Pass(m.timers.Probe / 4)
		check(true)
	}
	c.kill(1)
	c.Pass(3 * m.timers.Probe)
	check(false)
}
