// SPDX-License-Identifier: Apache-2.0

package testmutant

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// failingAt imitates a test that sees the mutant with one seed, and fails anyway with another. Zero is no seed.
func failingAt(sees, anyway uint64, rule string) func(*Mutant, bool, seeds) (string, error) {
	return func(_ *Mutant, isOn bool, s seeds) (string, error) {
		for seed := s.first; seed <= s.last; seed++ {
			if seed == anyway || (isOn && seed == sees) {
				return fmt.Sprintf("x_test.go:1: %s: wrong\nto repeat: %v\n", rule, seeds{seed, seed}), errors.New("1")
			}
		}
		return "PASS", nil
	}
}

func TestCatch(t *testing.T) {
	const text = "# An error.\nkilled by A\nschedules 50\n%sfile x.go\n--- old\nfrom 3\n--- new\n--- end\n"
	for name, row := range map[string]struct {
		sees, anyway  uint64
		rule          string
		reseeds       bool
		before, after string // the line with the seed
		wantErr       string
	}{
		"the first seed":        {sees: 1, rule: "A"},
		"a later seed":          {sees: 20, anyway: 35, rule: "A"},
		"another rule":          {sees: 1, rule: "B", wantErr: "want a violation"},
		"beyond the schedules":  {sees: 51, rule: "A", wantErr: "survives"},
		"the test always fails": {anyway: 1, rule: "A", wantErr: "also fails without"},
		"a harmless mutant":     {anyway: 35, rule: "A", reseeds: true, wantErr: "with EVENSONG_SEEDS=35-35"},
		"a new seed":            {sees: 51, rule: "A", reseeds: true, after: "from 51\n"},
		"an outdated seed":      {sees: 900, rule: "A", reseeds: true, before: "from 7\n", after: "from 900\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			err := errors.Join(os.MkdirAll("testdata/mutants", 0o755),
				os.WriteFile(fileOf("m"), fmt.Appendf(nil, text, row.before), 0o644))
			if err != nil {
				t.Fatal(err)
			}
			j := judge{test: failingAt(row.sees, row.anyway, row.rule), reseeds: row.reseeds}
			_, err = j.catch(read(t, "m"))
			if (err == nil) != (row.wantErr == "") || !strings.Contains(fmt.Sprint(err), row.wantErr) {
				t.Errorf("got the error %v, want %q", err, row.wantErr)
			}
			got, err := os.ReadFile(fileOf("m"))
			if err != nil || string(got) != fmt.Sprintf(text, row.after) {
				t.Errorf("the file has %q (%v), want the line %q", got, err, row.after)
			}
		})
	}
}

// Two mutants share a control only if they have the same seed.
func TestControlIsPerSeed(t *testing.T) {
	j := judge{test: failingAt(1, 35, "A")}
	for _, from := range []uint64{1, 35, 1} {
		_, err := j.catch(&Mutant{Rules: []string{"A"}, from: from, schedules: 1})
		if (err != nil) != (from == 35) {
			t.Errorf("seed %d: %v", from, err)
		}
	}
}

func TestReseedPassesOtherRules(t *testing.T) {
	j := judge{reseeds: true, test: failingAt(7, 0, "B")}
	_, err := j.catch(&Mutant{Rules: []string{"A"}, from: 1})
	if !strings.Contains(fmt.Sprint(err), "survives EVENSONG_SEEDS=1-40000") {
		t.Errorf("got %v, want a search of all seeds", err)
	}
}
