// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// These are the times of LIVE-15.
const (
	maxRegroup      = 3 * time.Second
	maxRegroupLarge = 5 * time.Second // among more than 16 daemons
	leastStay       = 10 * time.Second
)

// cuts has the links that lose all packets, by sender and receiver.
type cuts [][]bool

func newCuts(daemons int) cuts {
	c := make(cuts, daemons)
	for i := range c {
		c[i] = make([]bool, daemons)
	}
	return c
}

// cutsOf returns the pattern with a number. Each bit cuts one link in both directions.
func cutsOf(daemons int, pattern uint64) cuts {
	c := newCuts(daemons)
	for i := range daemons {
		for k := range i {
			c[i][k] = pattern&1 != 0
			c[k][i] = c[i][k]
			pattern >>= 1
		}
	}
	return c
}

// connects reports whether each of some daemons reaches each other one.
func (c cuts) connects(daemons []int) bool {
	return !slices.ContainsFunc(daemons, func(i int) bool {
		return slices.ContainsFunc(daemons, func(k int) bool { return c[i][k] })
	})
}

// hasMajority reports whether more than half of some daemons reach each other.
func (c cuts) hasMajority(voters []int) bool {
	for subset := range 1 << len(voters) {
		var chosen []int
		for bit, i := range voters {
			if subset>>bit&1 != 0 {
				chosen = append(chosen, i)
			}
		}
		if 2*len(chosen) > len(voters) && c.connects(chosen) {
			return true
		}
	}
	return false
}

func (s *stage) setCuts(c cuts) {
	s.locked(func() {
		for _, d := range s.daemons {
			d.Drops = func(from, to *network.Machine) bool { return c[from.Index][to.Index] }
		}
	})
}

// working returns the daemons that accept updates.
func (s *stage) working() (daemons []int) {
	s.locked(func() {
		for _, d := range s.daemons {
			if d.node.Replica().State() == replica.StateStarted {
				daemons = append(daemons, d.Index)
			}
		}
	})
	return daemons
}

// judgeCuts cuts the links of a running ring with used data, perhaps after other cuts. It checks LIVE-15.
func judgeCuts(t *testing.T, seed uint64, voters []int, before, c cuts) {
	cfg := Config{Seed: seed}
	for _, i := range voters {
		cfg.voters += fmt.Sprintf(" d%02d", i)
	}
	onStage(t, cfg, len(c), func(s *stage) {
		s.update(s.numbers(s.daemons[0]), 10*ms, 10*ms)
		if before != nil {
			s.setCuts(before)
			time.Sleep(c.regroupTime() + s.within(time.Second))
		}
		s.judgeCuts(voters, c)
	})
}

// regroupTime returns the time of LIVE-15.
func (c cuts) regroupTime() time.Duration {
	if len(c) > 16 {
		return maxRegroupLarge
	}
	return maxRegroup
}

// judgeCuts cuts the links, and checks LIVE-15 for the present voters.
func (s *stage) judgeCuts(voters []int, c cuts) {
	fail := func(format string, args ...any) {
		s.t.Errorf("seed %d, voters %v: LIVE-15: %s", s.seed, voters, fmt.Sprintf(format, args...))
	}
	s.setCuts(c)
	time.Sleep(c.regroupTime())
	ring := s.working()
	if !c.hasMajority(voters) {
		if len(ring) > 0 {
			fail("%v accept updates, although no majority is connected", ring)
		}
		return
	}
	if len(ring) == 0 || !c.connects(ring) {
		fail("after %v, the daemons %v accept updates", c.regroupTime(), ring)
		return
	}
	for i := range c {
		if !slices.Contains(ring, i) && c.connects(append(slices.Clone(ring), i)) {
			fail("the ring %v lacks %d, which reaches all its members", ring, i)
		}
	}
	member := s.daemons[ring[0]]
	changes := s.changes(member)
	pause := s.update(s.numbers(member), time.Second, leastStay).longest()
	changes = s.changes(member) - changes
	if changes > 0 || pause > 100*ms {
		fail("the ring %v changes %d more times, and an update waits for %v", ring, changes, pause)
	}
}

// TestEachCut tries each pattern of links that are cut in both directions. Each seed has a pattern of its own. Every
// third one follows another pattern, so that other rings stand.
func TestEachCut(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, row := range []struct {
		daemons int
		voters  []int
	}{
		{3, []int{0, 1, 2}},
		{4, []int{0, 1, 2, 3}},
		{4, []int{1, 2, 3}},
		{5, []int{0, 1, 2, 3, 4}},
		{5, []int{0, 3, 4}},
	} {
		t.Run(fmt.Sprintf("%d of %d", len(row.voters), row.daemons), func(t *testing.T) {
			t.Parallel()
			patterns := uint64(1) << (row.daemons * (row.daemons - 1) / 2)
			for seed := range testseed.Of(t, min(40, patterns), patterns) {
				const odd = 397 // so that a few seeds spread over all patterns
				var before cuts
				if seed%3 == 0 {
					before = cutsOf(row.daemons, rand.New(rand.NewPCG(seed, 4)).Uint64())
				}
				judgeCuts(t, seed, row.voters, before, cutsOf(row.daemons, seed*odd))
			}
		})
	}
}

// TestRandomCuts cuts links in one direction or both, except between a majority of the voters.
func TestRandomCuts(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, daemons := range []int{7, 9, 24} {
		t.Run(fmt.Sprint(daemons), func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 2, 100) {
				judgeRandomCuts(t, seed, daemons)
			}
		})
	}
}

func judgeRandomCuts(t *testing.T, seed uint64, daemons int) {
	rnd := rand.New(rand.NewPCG(seed, 5))
	voters := rnd.Perm(daemons)[:3+2*rnd.IntN(3)]
	judgeCuts(t, seed, voters, nil, randomCuts(rnd, daemons, voters))
}

// randomCuts spares the links in a quorum of the first voters.
func randomCuts(rnd *rand.Rand, daemons int, voters []int) cuts {
	connected := voters[:len(voters)/2+1]
	share := []float64{0.02, 0.1, 0.3, 0.6}[rnd.IntN(4)]
	c := newCuts(daemons)
	for i := range daemons {
		for k := range daemons {
			isSpared := i == k || (slices.Contains(connected, i) && slices.Contains(connected, k))
			c[i][k] = !isSpared && rnd.Float64() < share
		}
	}
	return c
}

// The majority's ring still has a member with a cut link. A daemon outside waits until it has left, because failed
// merges would earn it a back-off.
func TestRegroupSplitsNoEqualRing(t *testing.T) { judgeRandomCuts(t, 68, 7) }

// Of five voters, one is cut off, and two rings of two stand. Then three of these daemons reach each other.
func TestMinoritiesRegroup(t *testing.T) {
	const pairs = 0b1111_011_11_0
	const three = 0b1111_001_01_0
	judgeCuts(t, 1, []int{0, 1, 2, 3, 4}, cutsOf(5, pairs), cutsOf(5, three))
}
