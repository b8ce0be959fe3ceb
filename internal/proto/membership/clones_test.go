// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// The daemons of withClone. The first three names are the voters.
const (
	original = 1
	nonVoter = 3
	clone    = 4
)

// withClone returns a working cluster of the daemons 0 to 3. The clone has the name and the ring numbers of the
// original, and has not started. No other daemon has its address. The seed decides whether both are placed.
func withClone(t *testing.T, seed uint64) *cluster {
	c := newCluster(t, seed, 5)
	c.twinOf = map[int]int{clone: original}
	c.tweak = func(i int, cfg *Config) {
		cfg.Placed = seed&1 != 0
		cfg.Peers = cfg.Peers[:clone]
		cfg.Facts = []byte("some facts")
	}
	c.judge = tellStanding
	for i := range clone {
		c.start(i)
	}
	c.within(2*time.Second, "start", func() bool { return c.together(0, 1, 2, 3) })
	c.Pass(time.Second)
	c.stored["d04"] = c.stored["d01"]
	return c
}

// tellStanding stands in for the replica of d. The first three names are the voters.
func tellStanding(d *daemon, conf *evs.Configuration) {
	var standing packet.Standing
	if peers.HasQuorum(names(0, 1, 2), conf.Members) {
		standing = packet.Standing{Kind: packet.QuorumOfSeveral, Ring: conf.ID.New.Seq}
	}
	d.c.After(2*time.Millisecond, func() { d.m.SetStanding(standing) })
}

// apart cuts some daemons off from the others.
func (c *cluster) apart(side ...int) {
	c.Cut = func(a, b int) bool { return slices.Contains(side, a) != slices.Contains(side, b) }
}

// keeps checks that one daemon of the name stays in its ring, and that the other one waits.
func (c *cluster) keeps(holder, other int) {
	c.t.Helper()
	c.Pass(8 * time.Second)
	c.staysCalm(3*time.Second, "NAMES: at rest", 0, holder, 2, 3)
	if !c.together(0, holder, 2, 3) || !c.nodes[other].m.name.waiting {
		c.dump()
		c.t.Fatalf("NAMES: d%02d does not keep the name", holder)
	}
	if c.nodes[holder].noted(NoteNameTaken) > 0 && holder == original {
		c.t.Error("NAMES: the original has given up its name for a while")
	}
}

func eachSeed(t *testing.T, test func(t *testing.T, seed uint64)) {
	for seed := range testseed.Of(t, 4, 200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// A clone changes nothing for a working quorum, whether its claim is answered at once or after it has been alone.
func TestCloneWaits(t *testing.T) {
	for _, alone := range []time.Duration{0, time.Second} {
		eachSeed(t, func(t *testing.T, seed uint64) {
			c := withClone(t, seed)
			at := c.Now
			c.apart(clone)
			c.After(alone, func() { c.Cut = nil })
			c.start(clone)
			c.keeps(original, clone)
			c.calm(at, "NAMES: a clone", 0, 1, 2, 3)
		})
	}
}

// A member whose replica takes no part in the quorum keeps its name, too.
func TestCloneOfAbstainingMember(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		c := withClone(t, seed)
		c.nodes[original].m.SetStanding(packet.Standing{})
		c.apart(clone)
		c.start(clone)
		c.Pass(time.Second)
		c.Cut = nil
		c.keeps(original, clone)
	})
}

// The members keep a clone out although no answer reaches it.
func TestCloneGetsNoAnswer(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		c := withClone(t, seed)
		at := c.Now
		c.Cut = func(_, to int) bool { return to == clone }
		c.start(clone)
		c.Pass(5 * time.Second)
		c.calm(at, "NAMES: a deaf clone", 0, 1, 2, 3)
	})
}

// The clone has been in a ring with a daemon that does not vote.
func TestCloneWithNonVoter(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		c := withClone(t, seed)
		c.apart(nonVoter, clone)
		c.Pass(2 * time.Second)
		c.start(clone)
		c.within(3*time.Second, "the clone's ring", func() bool { return c.together(nonVoter, clone) })
		c.Cut = nil
		c.keeps(original, clone)
	})
}

// The waiting clone does not use the changes of the membership that other daemons cause.
func TestCloneDuringRestarts(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		c := withClone(t, seed)
		c.apart(clone)
		c.start(clone)
		c.Pass(time.Second)
		c.Cut = nil
		for _, i := range []int{0, 2, 3} {
			c.kill(i)
			c.Pass(time.Duration(c.Rand.IntN(600)) * time.Millisecond)
			c.start(i)
			c.Pass(2 * time.Second)
		}
		c.keeps(original, clone)
	})
}

// A replaced daemon returns after a partition or a pause. After a pause, it still believes in its quorum.
func TestReplacedDaemonReturns(t *testing.T) {
	for _, isPaused := range []bool{false, true} {
		eachSeed(t, func(t *testing.T, seed uint64) {
			c := withClone(t, seed)
			c.apart(original)
			if isPaused {
				c.nodes[original].pause()
			}
			c.start(clone)
			c.within(2500*time.Millisecond, "NAMES: the successor", func() bool { return c.together(0, 2, 3, clone) })
			c.Pass(time.Duration(c.Rand.IntN(2000)+5) * time.Millisecond)
			at := c.Now
			c.Cut = nil
			c.nodes[original].resume()
			c.keeps(clone, original)
			c.calm(at, "NAMES: a replaced daemon", 0, 2, 3, clone)
		})
	}
}

// A placed daemon takes the name of a dead member as soon as the ring has lost that member.
func TestPlacedSuccessorIsQuick(t *testing.T) {
	for seed := range testseed.Of(t, 4, 50) {
		c := withClone(t, 2*seed)
		c.tweak = func(_ int, cfg *Config) { cfg.Placed = true }
		c.kill(original)
		c.within(time.Second, "the crash", func() bool { return c.together(0, 2, 3) })
		c.start(clone)
		c.within(20*time.Millisecond, "the claim", func() bool { return c.nodes[clone].m.established() })
		c.within(time.Second, "the successor", func() bool { return c.together(0, 2, 3, clone) })
	}
}

// A daemon at the address in its file takes its name back from a member at another address.
func TestPlacedWinsAgainstQuorum(t *testing.T) {
	c := withClone(t, 0)
	c.tweak = func(_ int, cfg *Config) { cfg.Placed = true }
	c.start(clone)
	c.within(4*time.Second, "the placed daemon", func() bool { return c.together(0, 2, 3, clone) })
	c.keeps(clone, original)
}

// settles checks that one of the two daemons ends up in a lasting ring with all others.
func (c *cluster) settles() {
	c.t.Helper()
	c.Pass(10 * time.Second)
	c.staysCalm(5*time.Second, "NAMES: at rest", 0, 2, 3)
	if !c.together(0, original, 2, 3) && !c.together(0, clone, 2, 3) {
		c.dump()
		c.t.Fatal("NAMES: neither daemon has the name")
	}
}

// Both daemons have been in a quorum. All daemons agree on one of them.
func TestTwoQuorumsMeet(t *testing.T) {
	testlong.Test(t, "a long simulation")
	eachSeed(t, func(t *testing.T, seed uint64) {
		c := withClone(t, seed)
		c.apart(0, original)
		c.Pass(2 * time.Second)
		c.start(clone)
		c.within(3*time.Second, "the clone's ring", func() bool { return c.together(2, 3, clone) })
		c.Pass(time.Second)
		c.Cut = nil
		c.settles()
	})
}
