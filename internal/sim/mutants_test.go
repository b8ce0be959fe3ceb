// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"evensong/internal/testing/testmutant"
)

// The mutants of this package are errors in any layer. Each needs a script that fails with it, or these words:
//
//	profile NAME
//	schedules N               within so many schedules,
//	from SEED                 of which this is the first: where it is known to be found soon
func TestMutantsMatch(t *testing.T) {
	testmutant.Match(t, "script", "profile", "schedules")
}

func TestMutants(t *testing.T) { testmutant.Run(t, "TestPlanted") }

// TestPlanted demands that the simulator finds nothing, while a mutant is switched on.
func TestPlanted(t *testing.T) {
	m := testmutant.Planted(t)
	if script := m.Words["script"]; script != "" {
		text, err := os.ReadFile(filepath.Join("testdata", "scripts", script+".txt"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err = RunScript(string(text), nil); err != nil {
			t.Errorf("SCRIPT: %v", err)
		}
		return
	}
	count, err := strconv.ParseUint(m.Words["schedules"], 10, 64)
	if err != nil {
		t.Fatalf("schedules: %v", err)
	}
	var others []string
	a := Arena{Unchecked: true}
	for seed := m.From; seed < m.From+count; seed++ {
		r, err := a.Run(seed, m.Words["profile"])
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range r.Violations {
			if slices.Contains(m.Rules, v.Rule) {
				t.Fatalf("schedule %d: %s: %s", seed, v.Rule, v.Text)
			}
			if !slices.Contains(others, v.Rule) {
				others = append(others, v.Rule)
			}
		}
	}
	t.Logf("%d schedules violate none of %v, but %v", count, m.Rules, others)
}
