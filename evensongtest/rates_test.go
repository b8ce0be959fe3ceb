// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"evensong/internal/testing/testseed"
)

// Some promised times hold only in most runs, so no single seed can judge them. The scoreboard measures their rates.
// The other tests notice only a rate that is far too high, but usually need a single run for that.

// maxMissRate is the share of runs that may miss such a time (LIVE-13).
const maxMissRate = 0.05

// A ratedTrial runs one seed, and returns the times that it has missed. It fails the test if it breaks a rule that
// holds for every seed.
type ratedTrial func(t *testing.T, seed uint64) (misses []string)

// The constants of a sequential probability ratio test. It tends to fail if more than one run in seven misses a time.
// At maxMissRate, about one seed in a million fails.
const (
	missWeight  = 6 // this many runs without a miss outweigh one miss
	maxEvidence = 7 * missWeight
)

// missesOften runs a seed. After a miss it runs the next seeds, until they show whether misses are rare or frequent.
func missesOften(seed uint64, misses func(seed uint64) bool) bool {
	for evidence := 0; ; seed++ {
		if misses(seed) {
			evidence += missWeight
		} else {
			evidence--
		}
		if evidence <= 0 || evidence > maxEvidence {
			return evidence > 0
		}
	}
}

// judgeRate runs the trial with the seeds of testseed.Of, and fails the test if it misses its times often.
func (trial ratedTrial) judgeRate(t *testing.T, few, all uint64) {
	for first := range testseed.Of(t, few, all) {
		var lines []string
		runs := 0
		isFrequent := missesOften(first, func(seed uint64) bool {
			if t.Failed() {
				return false
			}
			runs++
			misses := trial(t, seed)
			if misses != nil {
				lines = append(lines, fmt.Sprintf("seed %d: %s", seed, strings.Join(misses, "; also: ")))
			}
			return misses != nil
		})
		if isFrequent {
			t.Errorf("%d of %d runs miss a time:\n%s", len(lines), runs, strings.Join(lines, "\n"))
		} else if lines != nil { // without the rule's name, which would count as the catch of a planted bug
			t.Logf("%d of %d runs from seed %d on miss a time; the scoreboard prints which", len(lines), runs, first)
		}
	}
}

// exceedsMissRate reports whether maxMissRate explains so many misses with a probability below one in 10,000. It uses
// the Chernoff bound of the binomial distribution.
func exceedsMissRate(missed, runs int) bool {
	rate := float64(missed) / float64(runs)
	divergence := rate * math.Log(rate/maxMissRate)
	if missed < runs {
		divergence += (1 - rate) * math.Log((1-rate)/(1-maxMissRate))
	}
	return rate > maxMissRate && float64(runs)*divergence > math.Log(10_000)
}

func TestRateVerdicts(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for rate, want := range map[float64][2]int{maxMissRate: {0, 2}, 0.5: {4500, 5500}, 1: {10_000, 10_000}} {
		failed := 0
		for seed := range uint64(10_000) {
			if missesOften(seed, func(uint64) bool { return rnd.Float64() < rate }) {
				failed++
			}
		}
		if failed < want[0] || failed > want[1] {
			t.Errorf("at a miss rate of %v, %d of 10,000 seeds fail; want the range %v", rate, failed, want)
		}
	}
	for counts, want := range map[[2]int]bool{
		{0, 300}: false, {1, 1}: false, {25, 300}: false, {36, 300}: true, {4, 4}: true,
	} {
		if exceedsMissRate(counts[0], counts[1]) != want {
			t.Errorf("%d misses in %d runs: want the verdict %t", counts[0], counts[1], want)
		}
	}
}
