// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Addresses in different networks change only the timeout that plain Joins announce, and no daemon warns of that.
func TestWideAddressesKeepTimers(t *testing.T) {
	c := startedCluster(t, 3, func(i int, cfg *Config) { cfg.Wide = i > 0 })
	c.Pass(20 * time.Second)
	for _, d := range c.nodes {
		if got := d.m.detector.TokenTimeout(); got != detect.DefaultTokenTimeout || d.noted(NoteTimeoutDiffers) > 0 {
			t.Errorf("LIVE-17: %v has the timeout %v, want the default and no warning", d.id, got)
		}
	}
}

// Brief packets echo each daemon in turn.
func TestLargeClusterMeasures(t *testing.T) {
	c := startedCluster(t, 24, nil)
	c.Delay = 2 * time.Millisecond
	c.Pass(4 * time.Second)
	for _, d := range c.nodes[1:] {
		got := c.nodes[0].m.detector.RoundTrip(d.id).Present()
		if got < 2*c.Delay || got > 2*(c.Delay+c.Jitter) {
			t.Errorf("the round trip to %v is %v", d.id, got)
		}
	}
}

// A failed attempt blames a slow member before a neighbor that answers promptly.
func TestFailureBlamesSlowMember(t *testing.T) {
	d := startedCluster(t, 4, nil).nodes[0]
	m := d.m
	prompt := m.table.Neighbor(m.table.Members, -1)
	slow := m.table.Neighbor(m.table.Members, 1)
	for i := range time.Duration(vetoAfter) {
		at := d.local() + (i+1)*time.Second
		timing := packet.Timing{Echoes: []packet.Echo{{Stamp: packet.StampOf(at - 50*time.Millisecond)}}}
		m.detector.ObserveSent(at - 50*time.Millisecond)
		m.detector.ObserveTiming(at, slow, &timing, new(peers.NewSlotMap([]int{0})))
		m.countFailure(d.local(), m.table.Members, prompt, &Effects{})
	}
	if m.backoffs.Of(prompt).vetoUntil != 0 || m.backoffs.Of(slow).vetoUntil == 0 {
		t.Errorf("LIVE-16: the vetoes of the prompt and the slow daemon end at %v, %v",
			m.backoffs.Of(prompt).vetoUntil, m.backoffs.Of(slow).vetoUntil)
	}
}

// The second daemon of a name learns that the name is taken, although the refusals need longer than its first claim.
func TestDistantTwinWaits(t *testing.T) {
	c := newCluster(t, 1, 2)
	c.Delay = 150 * time.Millisecond
	c.twinOf = map[int]int{1: 0}
	c.tweak = func(i int, cfg *Config) { cfg.Placed = i == 0 }
	c.startAll(0)
	c.Pass(5 * time.Second)
	for range 100 {
		c.Pass(50 * time.Millisecond)
		if _, waits := c.nodes[1].m.Nameless(); !waits {
			t.Fatal("NAMES: the twin uses the name")
		}
	}
}
