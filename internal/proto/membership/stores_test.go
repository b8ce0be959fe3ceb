// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testseed"
)

// A disk that cannot be written to does not matter as long as numbers are stored ahead.
func TestStoredAhead(t *testing.T) {
	c := settled(t, 1, 4)
	c.failing[1] = true
	c.kill(3)
	c.within(600*time.Millisecond, "with the one whose disk is full", func() bool { return c.together(0, 1, 2) })
}

// A daemon whose disk is full or hangs stays out of rings and does not disturb the others. It reports this, and returns
// by itself.
func TestStoreFails(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprintf("hangs=%t", hangs), func(t *testing.T) {
			c := settled(t, 1, 4)
			broken := c.nodes[1].m
			broken.stored = broken.known // no stored numbers are left
			if hangs {
				c.writes[1] = 12 * time.Second
			} else {
				c.failing[1] = true
			}
			c.kill(3)
			c.within(3*time.Second, "without the one whose disk is full", func() bool { return c.together(0, 2) })
			if _, is := broken.Unstored(); !is {
				t.Error("the daemon does not say that its storage takes no ring number")
			}
			ring := c.nodes[0].ring
			c.Pass(8 * time.Second)
			if got := c.nodes[0].ring; got != ring {
				t.Errorf("the others were disturbed: they went from %v to %v", ring, got)
			}
			c.failing[1] = false
			c.within(5*time.Second, "disk repaired", func() bool { return c.together(0, 1, 2) })
			if _, is := broken.Unstored(); is {
				t.Error("the daemon says that its storage takes no ring number, and is in a ring")
			}
		})
	}
}

// The time until the others have a ring without a daemon whose disk hangs depends on chance, so this test needs many
// seeds.
func TestStoreFailsSoon(t *testing.T) {
	runs, soon := 0, 0
	for seed := range testseed.Of(t, 20, 60) {
		runs++
		c := settled(t, seed, 4)
		broken := c.nodes[1].m
		broken.stored = broken.known
		c.writes[1] = 12 * time.Second
		c.kill(3)
		if c.within(3*time.Second, "without the one whose disk hangs", func() bool { return c.together(0, 2) }) <= 1500*time.Millisecond {
			soon++
		}
	}
	if testseed.Several() && soon < runs*9/10 {
		t.Errorf("%d of %d times within 1.5 s", soon, runs)
	}
}

// A restarted daemon continues above the numbers that it had stored ahead, so all others must write before the merge.
// Slow disks delay the merge, but do not separate the members.
func TestRestartWithSlowDisks(t *testing.T) {
	for seed := range testseed.Of(t, 30, 300) {
		n := 3 + int(seed%3)
		c := settled(t, seed, n)
		for i := range n {
			c.writes[i] = time.Duration(c.Rand.Int64N(int64(1500 * time.Millisecond)))
		}
		restarted, begin := c.Rand.IntN(n), c.Now
		c.kill(restarted)
		c.Pass(time.Duration(c.Rand.Int64N(int64(time.Second))))
		c.start(restarted)
		c.within(5*time.Second, "merge", func() bool { return c.together(c.all()...) })
		for i, d := range c.nodes {
			for _, in := range d.installs {
				others := slices.DeleteFunc(slices.Clone(in.members), func(p evs.ProcID) bool { return int(p.Rank) == restarted })
				if i != restarted && in.at > begin && len(others) != n-1 {
					t.Errorf("seed %d: d%02d restarted, and d%02d installed %v", seed, restarted, i, in.members)
				}
			}
		}
	}
}

// A member whose disk is full or hangs does not keep a restarted daemon out for long.
func TestRestartBesideBrokenDisk(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprintf("hangs=%t", hangs), func(t *testing.T) {
			c := settled(t, 1, 4)
			if c.failing[1] = !hangs; hangs {
				c.writes[1] = time.Minute
			}
			c.kill(3)
			c.Pass(time.Second)
			c.start(3)
			c.within(6*time.Second, "merge without the broken disk", func() bool { return c.together(0, 2, 3) })
		})
	}
}
