// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// changeVoter adds a voter, or removes it, at a daemon that accepts updates. It returns the new voters.
func (s *stage) changeVoter(voters []int, i int) []int {
	d := s.daemons[s.working()[0]]
	change := d.node.AddVoter
	next := append(slices.Clone(voters), i)
	if slices.Contains(voters, i) {
		change = d.node.RemoveVoter
		next = slices.DeleteFunc(next, func(k int) bool { return k == i })
	}
	s.locked(func() {
		d.fx.Reset()
		if err := change(d.clock(), s.daemons[i].Name, &d.fx); err != nil {
			s.t.Errorf("change of the voter %d: %v", i, err)
		}
		d.perform()
	})
	time.Sleep(time.Second)
	return next
}

// restartAs restarts a daemon with another configuration.
func (s *stage) restartAs(d *daemon, configure func(*node.Config)) {
	s.locked(func() {
		d.faults.configure = configure
		d.crash()
		d.start()
	})
	time.Sleep(2 * time.Second)
}

// embedded configures a daemon without a file, and with some voters.
func embedded(voters []string) func(*node.Config) {
	return func(cfg *node.Config) {
		cfg.Listed = nil
		cfg.Daemons = voters
		cfg.Voters = voters
		cfg.DataVoters = voters
	}
}

// isolating returns the cuts that separate each of some daemons from all others.
func isolating(daemons int, isolated ...int) cuts {
	c := newCuts(daemons)
	for i := range daemons {
		for k := range daemons {
			c[i][k] = i != k && (slices.Contains(isolated, i) || slices.Contains(isolated, k))
		}
	}
	return c
}

// The first daemon misses the removal of its vote. Later it has a ring with the second one, which the quorum needs.
func TestCutsAfterRemoval(t *testing.T) {
	onStage(t, Config{Seed: 1}, 5, func(s *stage) {
		s.update(s.numbers(s.daemons[0]), 10*ms, 10*ms)
		s.setCuts(isolating(5, 0))
		time.Sleep(maxRegroup)
		voters := s.changeVoter([]int{0, 1, 2, 3, 4}, 0)
		withPair := func(c cuts) cuts {
			c[0][1] = false
			c[1][0] = false
			return c
		}
		s.setCuts(withPair(isolating(5, 0, 1, 4)))
		time.Sleep(maxRegroup)
		s.judgeCuts(voters, withPair(isolating(5, 0, 4)))
	})
}

// changeVotersApart makes random changes of the first five voters while some daemons are cut off. A third of the
// daemons has configured lists of its own. It returns the present voters.
func (s *stage) changeVotersApart() []int {
	daemons := len(s.daemons)
	s.update(s.numbers(s.daemons[0]), 10*ms, 10*ms)
	for _, d := range s.daemons {
		if s.rnd.IntN(3) == 0 {
			lists := [][]string{nil, {"d00", "d01", "d02"}, strings.Fields(fiveVoters)}
			s.restartAs(d, embedded(lists[s.rnd.IntN(len(lists))]))
		}
	}
	voters := []int{0, 1, 2, 3, 4}
	for range 1 + s.rnd.IntN(4) {
		isolated := s.rnd.Perm(daemons)[:1+s.rnd.IntN(2)]
		i := s.rnd.IntN(daemons)
		next := append(slices.Clone(voters), i)
		if slices.Contains(voters, i) {
			next = slices.DeleteFunc(next, func(k int) bool { return k == i })
		} else if slices.Contains(isolated, i) {
			continue
		}
		c := isolating(daemons, isolated...)
		if len(next) < 3 || len(next) > 7 || !c.hasMajority(voters) || !c.hasMajority(next) {
			continue
		}
		s.setCuts(c)
		time.Sleep(c.regroupTime())
		voters = s.changeVoter(voters, i)
	}
	s.rnd.Shuffle(len(voters), func(i, k int) { voters[i], voters[k] = voters[k], voters[i] })
	return voters
}

const fiveVoters = "d00 d01 d02 d03 d04"

// TestCutsAfterChanges checks LIVE-15 while daemons have old lists of voters, and different configured lists.
func TestCutsAfterChanges(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, daemons := range []int{5, 7, 9} {
		t.Run(fmt.Sprint(daemons), func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 3, 200) {
				onStage(t, Config{Seed: seed, voters: fiveVoters}, daemons, func(s *stage) {
					voters := s.changeVotersApart()
					s.judgeCuts(voters, randomCuts(s.rnd, daemons, voters))
				})
			}
		})
	}
}
