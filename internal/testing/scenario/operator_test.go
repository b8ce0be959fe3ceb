// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// knownFaults are parts of the violations that docs/known-issues.md describes. Remove each one with its fix.
var knownFaults = []string{
	"the first by: a replacement while all voters were complete",
	"the first by: a removal after RemoveVoter has succeeded",
	"after a restored volume: true, and a recovery: true",
	"the first by: the loss of hosts beside a complete voter with an empty store",
	"the first by: a cluster that continues with directories from files",
}

// soughtFaults are those that the fixed seeds must find. The others are too rare for that.
var soughtFaults = knownFaults[:3]

// operate runs the operator, and returns the known fault that it has found, if any. Other violations fail the test.
func operate(t *testing.T, seed uint64, seen map[string]int) (found string) {
	cfg := Config{Seed: seed, Seen: seen, TCP: seed%8 == 0, Delay: time.Duration(1+seed%3) * 5 * time.Millisecond}
	Play(t, cfg, func(s *Scenario) { s.Operate(7) }, func(t *testing.T, violation error) {
		i := slices.IndexFunc(knownFaults, func(text string) bool { return strings.Contains(violation.Error(), text) })
		if i < 0 {
			t.Error(violation)
			return
		}
		found = knownFaults[i]
		t.Logf("seed %d has a known fault: %v", seed, violation)
	})
	return found
}

// TestOperator checks KEPT, SPARED, ONCE and LIVE while an operator follows the manual.
func TestOperator(t *testing.T) {
	testlong.Test(t, "a long simulation")
	seen := map[string]int{}
	for seed := range testseed.Of(t, 1, 500) {
		operate(t, seed, seen)
	}
	t.Log(seen)
}

// TestOperatorFindsKnownFaults is an expected failure: it fails when the search misses one of the known faults.
func TestOperatorFindsKnownFaults(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const seeds = 64
	missing := slices.Clone(soughtFaults)
	for seed := uint64(1); seed <= seeds && len(missing) > 0 && !t.Failed(); seed++ {
		found := operate(t, seed, nil)
		missing = slices.DeleteFunc(missing, func(text string) bool { return text == found })
	}
	if len(missing) > 0 {
		t.Errorf("%d seeds do not find %q; if the fault is fixed, remove it from knownFaults", seeds, missing)
	}
}
