// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"log"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testmutant"
)

const ms = time.Millisecond

var diskMembers = []string{"a", "b", "c"}

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestDiskFaults") }

// run runs a scenario whose history also has the log of the programs.
func run(t *testing.T, cfg scenario.Config, story func(*scenario.Scenario)) {
	defer log.SetOutput(log.Writer())
	scenario.Run(t, cfg, func(s *scenario.Scenario) {
		log.SetOutput(programLog{s})
		story(s)
	})
}

type programLog struct{ *scenario.Scenario }

func (l programLog) Write(line []byte) (int, error) {
	l.Note("%s", strings.TrimSpace(string(line)))
	return len(line), nil
}

// delayOf gives each third seed a delay between the hosts.
func delayOf(seed uint64, longest time.Duration) time.Duration {
	if seed%3 != 0 {
		return 0
	}
	return ms + time.Duration(rand.New(rand.NewPCG(seed, 2)).Int64N(int64(longest)))
}

// episodesOf returns three episodes in a random order. The seed's number chooses two, so that a few seeds have all.
func episodesOf[E any](s *scenario.Scenario, all []E) []E {
	n := uint64(len(all))
	chosen := []E{all[2*s.Seed%n], all[(2*s.Seed+1)%n], all[s.Rand.Uint64N(n)]}
	s.Rand.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	return chosen
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
