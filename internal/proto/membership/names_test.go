// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testseed"
)

// twins returns a cluster with daemons 0 to 3 together, and a daemon 4 with the name of daemon 1. Placed daemons have
// the address from their file.
func twins(t *testing.T, seed uint64, placed bool) *cluster {
	c := newCluster(t, seed, 5)
	c.twinOf = map[int]int{4: 1}
	c.tweak = func(i int, cfg *Config) { cfg.Placed = placed && i != 4 }
	for i := range 4 {
		c.start(i)
	}
	c.within(2*time.Second, "start", func() bool { return c.together(0, 1, 2, 3) })
	c.Pass(time.Second)
	return c
}

// calm reports an error if one of these daemons has installed a configuration since.
func (c *cluster) calm(since time.Duration, what string, who ...int) {
	c.t.Helper()
	for _, i := range who {
		if n := c.installsSince(i, since); n > 0 {
			c.t.Errorf("%s: d%02d installs %d configurations", what, i, n)
		}
	}
}

// staysCalm lets time pass, and reports an error if one of these daemons installs a configuration meanwhile.
func (c *cluster) staysCalm(length time.Duration, what string, who ...int) {
	c.t.Helper()
	since := c.Now
	c.Pass(length)
	c.calm(since, what, who...)
}

// The second daemon of a name waits, which affects only the log. It joins when the first one is gone.
func TestTwinWaits(t *testing.T) {
	for _, placed := range []bool{false, true} {
		for seed := range testseed.Of(t, 1, 5) {
			t.Run(fmt.Sprint(placed, seed), func(t *testing.T) {
				c := twins(t, seed, placed)
				at := c.Now
				c.start(4)
				c.Pass(5 * time.Second)
				c.calm(at, "a twin", 0, 1, 2, 3)
				if d := c.nodes[4]; d.m.State() != StateStarting || len(d.installs) > 0 || d.noted(NoteNameTaken) != 1 {
					t.Errorf("the twin is in state %v, with %d notes", d.m.State(), d.noted(NoteNameTaken))
				}
				if n := c.nodes[3].noted(NoteTwoOfName); n != 1 {
					t.Errorf("a member notes it %d times", n)
				}
				c.kill(1)
				c.within(4*time.Second, "the first is gone", func() bool { return c.together(0, 2, 3, 4) })
			})
		}
	}
}

// A daemon that restarts at another address joins when the old one is silent. No daemon warns.
func TestNewAddress(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := twins(t, seed, false)
		c.kill(1)
		c.Pass(time.Duration(seed%100) * 30 * time.Millisecond)
		c.start(4)
		took := c.within(2500*time.Millisecond, "from another address", func() bool { return c.together(0, 2, 3, 4) })
		for _, i := range []int{0, 2, 3, 4} {
			for _, k := range []NoteKind{NoteSameName, NoteTwoOfName, NoteNameTaken} {
				if c.nodes[i].noted(k) > 0 {
					t.Errorf("seed %d: d%02d warns of two daemons with one name", seed, i)
				}
			}
		}
		t.Log(took)
	}
}

// A daemon that crashed and comes back at its address is back at once.
func TestSameAddress(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := twins(t, seed, seed%2 == 0)
		c.kill(1)
		c.start(1)
		t.Log(c.within(200*time.Millisecond, "restart", func() bool { return c.together(0, 1, 2, 3) }))
	}
}

// The daemon at the configured address gets its name back from one that was quicker.
func TestPlacedWins(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := twins(t, seed, true)
		c.kill(1)
		c.Pass(2 * time.Second)
		c.start(4)
		c.within(4*time.Second, "the twin is in", func() bool { return c.together(0, 2, 3, 4) })
		c.start(1)
		c.within(4*time.Second, "the placed one is in", func() bool { return c.together(0, 1, 2, 3) })
		c.staysCalm(5*time.Second, "a twin that has lost its name", 0, 1, 2, 3)
		if d := c.nodes[4]; !d.m.name.waiting || d.noted(NoteNameTaken) == 0 {
			t.Errorf("seed %d: the twin does not wait, in state %v", seed, d.m.State())
		}
	}
}

// A twin starts beyond a partition. When the partition ends, one of the two leaves, and all others are together.
func TestTwinsMeet(t *testing.T) {
	for _, placed := range []bool{false, true} {
		for seed := range testseed.Of(t, 1, 4) {
			c := twins(t, seed, placed)
			c.Cut = func(a, b int) bool { return (a >= 2) != (b >= 2) }
			c.within(2*time.Second, "cut", func() bool { return c.together(0, 1) && c.together(2, 3) })
			c.Pass(2 * time.Second)
			c.start(4)
			c.within(2*time.Second, "the twin", func() bool { return c.together(2, 3, 4) })
			c.Pass(time.Second)
			c.Cut = nil
			name := fmt.Sprintf("seed %d, placed %v: heal", seed, placed)
			took := c.within(10*time.Second, name, func() bool { return c.together(0, 1, 2, 3) || !placed && c.together(0, 2, 3, 4) })
			c.staysCalm(5*time.Second, name, 0, 2, 3)
			t.Log(name, took)
		}
	}
}

// The members keep a twin out that has not asked for its name.
func TestTwinThatDoesNotAsk(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := twins(t, seed, true)
		c.Drop = func(_, _ int, s *packet.Send) bool { return s.Kind == packet.KindClaim }
		at := c.Now
		c.start(4)
		c.Pass(5 * time.Second)
		c.calm(at, "NAMES: a twin without answers", 0, 1, 2, 3)
		if n := c.nodes[3].noted(NoteTwoOfName); n != 1 {
			t.Errorf("a member notes it %d times", n)
		}
	}
}

// Waiting twins say nothing by which a member could take them for the living one, also when they end.
func TestWaitingTwinLeaves(t *testing.T) {
	c := twins(t, 1, true)
	at := c.Now
	c.start(4)
	c.Pass(time.Second)
	d := c.nodes[4]
	d.input(func(now time.Duration, fx *Effects) {
		d.m.Leave(now, fx)
		for _, s := range fx.Sends {
			if s.Kind != packet.KindClaim {
				t.Errorf("it sends a %v", s.Kind)
			}
		}
	})
	c.Pass(2 * time.Second)
	if d.m.State() != StateLeft {
		t.Errorf("it is in state %v", d.m.State())
	}
	c.calm(at, "a twin that ends", 0, 1, 2, 3)
}

// LIVE-5 with two daemons of one name: lasting broken links, one-way and not transitive.
func TestTwinsBehindCuts(t *testing.T) {
	for seed := range testseed.Of(t, 2, 8) {
		c := newCluster(t, seed, 6)
		c.twinOf = map[int]int{4: 1}
		c.tweak = func(i int, cfg *Config) { cfg.Placed = seed%2 == 0 && i != 4 }
		c.startAll(100 * time.Millisecond)
		cut := map[[2]int]bool{}
		for i := range 6 {
			for j := range 6 {
				cut[[2]int{i, j}] = i != j && c.Rand.Float64() < 0.2
			}
		}
		c.Cut = func(from, to int) bool { return cut[[2]int{from, to}] }
		c.Pass(30 * time.Second)
		c.staysCalm(10*time.Second, fmt.Sprintf("seed %d", seed), 0, 1, 2, 3, 4, 5)
	}
}

// Daemon 3 hears daemon 1 only through others, and meets a twin of it that soon ends. It must not take the first for
// dead for ever: the other ring would seem ready for a merge (LIVE-5).
func TestTwinEndsBehindCut(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := twins(t, seed, false)
		c.Cut = func(a, b int) bool {
			a, b = min(a, b), max(a, b)
			return a == 1 && b == 3 || a < 3 && b == 4
		}
		c.within(4*time.Second, "cut", func() bool { return c.together(0, 1, 2) && c.together(3) })
		c.tweak = func(_ int, cfg *Config) { cfg.Placed = true } // so the twin gets the name
		c.start(4)
		c.within(4*time.Second, "the twin", func() bool { return c.together(3, 4) })
		c.kill(4)
		c.Pass(20 * time.Second)
		c.staysCalm(10*time.Second, fmt.Sprintf("seed %d", seed), 0, 1, 2, 3)
	}
}
