// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"math"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testseed"
)

// allOffer makes the daemons of a cluster offer all features, except those in old, which offer none.
func (c *cluster) allOffer(old ...int) {
	c.offers = func(i int) evs.Features {
		for _, o := range old {
			if i == o {
				return 0
			}
		}
		return evs.AllFeatures
	}
}

// highest is the highest ring number that a daemon knows or has stored.
func (c *cluster) highest(i int) uint64 {
	return max(c.nodes[i].m.known, c.nodes[i].m.stored, c.stored[c.nodes[i].id.Name])
}

func (d *daemon) noted(k NoteKind) (n int) {
	for i := range d.notes {
		if d.notes[i].Kind == k {
			n++
		}
	}
	return n
}

// A daemon without a limit, and with a ring number near the end, does not take with it those that have one.
func TestHighNumberKeptOut(t *testing.T) {
	for seed := range testseed.Of(t, 2, 10) {
		c := newCluster(t, seed, 5)
		c.quiet = true
		c.allOffer(4)
		c.stored["d04"] = math.MaxUint64 - 200
		if seed%2 == 0 {
			c.startAll(50 * time.Millisecond) // all together
		} else {
			for i := range 4 {
				c.start(i)
			}
			c.within(2*time.Second, "start", func() bool { return c.together(0, 1, 2, 3) })
			c.start(4)
		}
		c.within(4*time.Second, "without it", func() bool { return c.together(0, 1, 2, 3) })
		at := c.Now
		c.Pass(5 * time.Second)
		for i := range 4 {
			if got := c.highest(i); got > 1000 {
				t.Fatalf("seed %d: d%02d has the number %d", seed, i, got)
			}
			if n := c.installsSince(i, at); n > 0 {
				t.Errorf("seed %d: d%02d installs %d configurations because of it", seed, i, n)
			}
			if n := c.nodes[i].noted(NoteNumberRefused); n != 1 {
				t.Errorf("seed %d: d%02d notes %d times that it is kept out", seed, i, n)
			}
		}
		c.kill(4)
		delete(c.stored, "d04")
		c.top["d04"] = 0 // an operator has removed the file
		c.start(4)
		c.within(3*time.Second, "with its number repaired", func() bool { return c.together(c.all()...) })
	}
}

// Where another member has no limit, either, all decide as it does. When it has gone, those with such numbers stay
// together, and a new one may come to them.
func TestHighNumberInMixedRing(t *testing.T) {
	for seed := range testseed.Of(t, 2, 10) {
		c := newCluster(t, seed, 5)
		c.quiet = true
		c.allOffer(3, 4)
		for i := range 4 {
			c.start(i)
		}
		c.within(2*time.Second, "start", func() bool { return c.together(0, 1, 2, 3) })
		c.stored["d04"] = math.MaxUint64 - 200
		c.start(4)
		c.within(4*time.Second, "all", func() bool { return c.together(0, 1, 2, 3, 4) })
		if c.nodes[1].noted(NoteNumbersEnd) != 1 {
			t.Errorf("seed %d: nothing is said of it", seed)
		}
		c.kill(4)
		c.kill(3)
		c.within(2*time.Second, "without the old", func() bool { return c.together(0, 1, 2) })
		c.kill(1)
		delete(c.stored, "d01")
		c.top["d01"] = 0
		c.start(1)
		c.within(3*time.Second, "one with its number repaired", func() bool { return c.together(0, 1, 2) })
	}
}

// When no number is left, no ring is formed, not even one with a lower number.
func TestLastNumber(t *testing.T) {
	c := newCluster(t, 1, 3)
	c.quiet = true
	c.allOffer(0, 1, 2)
	c.stored["d02"] = math.MaxUint64 - 3
	c.startAll(0)
	c.Pass(5 * time.Second)
	for _, d := range c.nodes {
		for k := 1; k < len(d.installs); k++ {
			if d.installs[k].ring.Seq <= d.installs[k-1].ring.Seq {
				t.Errorf("%v installs %v after %v", d.id, d.installs[k].ring, d.installs[k-1].ring)
			}
		}
	}
	c.kill(1)
	c.Pass(5 * time.Second)
	if c.nodes[0].noted(NoteNumbersEnd) == 0 {
		t.Error("nothing is said of it")
	}
}

func TestStoredNumberRefused(t *testing.T) {
	cfg := Config{Me: evs.ProcID{Name: "a", Inc: 1}, Features: evs.AllFeatures, StoredRingSeq: MaxStoredRing}
	if err := cfg.Validate(); err != nil {
		t.Error(err)
	}
	cfg.StoredRingSeq++
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "near the end") {
		t.Errorf("a number of %d: %v", cfg.StoredRingSeq, err)
	}
}
