// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
)

// The mutants of this package are errors in any layer. Each needs a script that fails with it, or a profile.
func TestMutantsMatch(t *testing.T) {
	testmutant.Match(t, "script", "profile")
}

func TestMutants(t *testing.T) { testmutant.Run(t, "TestPlanted") }

// TestPlanted demands that the simulator finds no violation of a mutant's rules.
func TestPlanted(t *testing.T) {
	m := testmutant.Planted(t)
	if script := m.Words["script"]; script != "" {
		text, err := os.ReadFile(filepath.Join("testdata", "scripts", script+".txt"))
		if err != nil {
			t.Fatal(err)
		}
		if err = RunScript(string(text), nil); err != nil {
			t.Errorf("SCRIPT: %v", err)
		}
		return
	}
	a := Arena{Unchecked: true}
	for seed := range testseed.Of(t, 1, 1) {
		r, err := a.Run(seed, m.Words["profile"])
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range r.Violations {
			if slices.Contains(m.Rules, v.Rule) {
				t.Fatalf("schedule %d: %s: %s", seed, v.Rule, v.Text)
			}
		}
	}
}
