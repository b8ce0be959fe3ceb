// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testseed"
)

// A daemon that loses half of its packets leaves the others in peace, whichever way it loses them. It returns when its
// link is sound again.
func TestLossyDaemon(t *testing.T) {
	for seed := range testseed.Of(t, 3, 30) {
		c := newCluster(t, seed, 5)
		c.quiet = true
		c.startAll(100 * time.Millisecond)
		c.within(2*time.Second, "start", func() bool { return c.together(c.all()...) })
		lossy, in, out := int(seed%5), seed%3 != 0, seed%3 != 1
		c.Drop = func(from, to int, _ *packet.Send) bool {
			return (in && to == lossy || out && from == lossy) && c.Rand.IntN(2) == 0
		}
		sound := slices.Delete(c.all(), lossy, lossy+1)
		c.Pass(30 * time.Second) // these rings retransmit no token, so the daemons send few probes
		calm := 0
		for range 100 {
			c.Pass(100 * time.Millisecond)
			if c.together(sound...) {
				calm++
			}
		}
		if calm < 80 {
			t.Errorf("seed %d: LOSSY: the sound daemons were among themselves for %d %% of the time", seed, calm)
		}
		c.Drop = nil
		c.within(5*time.Second, "heal", func() bool { return c.together(c.all()...) })
	}
}

// Vetoes that leave no ring with a majority end.
func TestLossEverywhere(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.quiet = true
	c.startAll(100 * time.Millisecond)
	c.within(2*time.Second, "start", func() bool { return c.together(c.all()...) })
	// Each third Join or probe is lost, so a veto never ends by itself.
	sent := map[[2]int]int{}
	c.Drop = func(from, to int, s *packet.Send) bool {
		if s.Kind != packet.KindJoin && s.Kind != packet.KindProbe {
			return false
		}
		sent[[2]int{from, to}]++
		return sent[[2]int{from, to}]%3 == 0
	}
	for _, d := range c.nodes {
		for _, r := range d.m.rows[1:] {
			r.loss.vetoed, r.loss.lasting = true, true
		}
	}
	c.within(3*time.Second, "apart", func() bool { return c.together(0) && c.together(1) && c.together(2) })
	c.within(10*time.Second, "LOSSY: together again", func() bool { return c.together(c.all()...) })
	// Each second probe is lost, which would make a single link bad.
	c.Drop = func(from, to int, s *packet.Send) bool {
		if s.Kind != packet.KindProbe {
			return false
		}
		sent[[2]int{from, to}]++
		return sent[[2]int{from, to}]%2 == 0
	}
	since := c.Now
	c.Pass(time.Minute)
	if n := c.installsSince(0, since); n > 0 {
		t.Errorf("LOSSY: %d more configurations, although no link is sound", n)
	}
}

// Neither outages nor packets that overtake each other make a link bad.
func TestLossEstimate(t *testing.T) {
	for _, x := range []struct {
		name     string
		versions []uint64
		bad      bool
	}{
		{"outages", []uint64{1, 100, 200, 300, 400, 500}, false},
		{"two bursts", []uint64{1, 10, 20}, false},
		{"reordered", []uint64{1, 4, 3, 2, 7, 6, 5, 10, 9, 8, 13, 12, 11, 16, 15, 14, 19, 18, 17, 22, 21, 20}, false},
		{"one of four arrives", []uint64{1, 5, 9, 13, 17}, true},
	} {
		var r row
		for _, v := range x.versions {
			r.noteVersion(v)
			r.directVersion = max(r.directVersion, v)
		}
		if bad := r.loss.bad == badScore; bad != x.bad {
			t.Errorf("%s: %+v", x.name, r.loss)
		}
	}
}
