// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testseed"
)

// TestProcessEnds: the others form a ring as soon as a host refuses their packets. Without messages, probes find that
// out. Some answers are lost.
func TestProcessEnds(t *testing.T) {
	for seed := range testseed.Of(t, 5, 20) {
		c := settled(t, seed, 5)
		c.Refuse = func(from, to int) {
			if c.Rand.IntN(10) == 0 {
				return
			}
			d := c.nodes[from]
			c.After(c.Delay, func() {
				d.input(func(now time.Duration, fx *Effects) { d.m.HandleRefused(now, virtual.Address(to), fx) })
			})
		}
		c.kill(2)
		c.within(220*time.Millisecond, "end of a process", func() bool { return c.together(0, 1, 3, 4) })
	}
}

// TestFalseRefusals: a firewall refuses packets to a living member, or an attacker forges these answers. The member
// joins again, and the answers do not count again.
func TestFalseRefusals(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		c := settled(t, seed, 4)
		refuse := func() {
			for range detect.RefusalsOfDead {
				c.nodes[0].input(func(now time.Duration, fx *Effects) { c.nodes[0].m.HandleRefused(now, virtual.Address(1), fx) })
			}
		}
		refuse()
		if c.nodes[0].m.State() != StateGather {
			t.Fatal("refusals do not count")
		}
		c.within(3*time.Second, "return", func() bool { return c.together(0, 1, 2, 3) })
		c.Pass(time.Second)
		for range 5 {
			refuse()
			c.Pass(time.Second)
		}
		if n := c.installsSince(0, c.Now-5*time.Second); n != 0 {
			t.Errorf("seed %d: %d rings because of false refusals", seed, n)
		}
	}
}
