// SPDX-License-Identifier: Apache-2.0

// Package testmutant plants errors in the source of a protocol, and requires that a test of the package finds each of
// them. testdata/mutants of the package has one file for each:
//
//	# description of the error
//	killed by RULE ...        the test must name one of these rules
//	test NAME                 finds it; without this line the package's usual test
//	from SEED                 the first seed to try; a seed that finds the error saves the search
//	WORD VALUE                for the test, which reads it with Planted
//	file PATH                 from the directory of the package; from here on once for each change
//	--- old                   text that occurs exactly once
//	--- new                   replaces it
//	--- end
//
// All mutants of a package are built into one test program, because compiling and linking takes longer than most tests.
// Therefore they may change functions only, not types, constants or variables.
package testmutant

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"evensong/internal/testing/testcache"
)

// Mutant is one planted error.
type Mutant struct {
	Name  string
	Rules []string          // one of them must find it
	Words map[string]string // for the test
	From  uint64            // the first seed to try
	test  string
	edits []edit
}

// edit is one change to a file.
type edit struct{ file, old, new string }

func parse(name, text string) (*Mutant, error) {
	m := &Mutant{Name: name, Words: map[string]string{}, From: 1}
	var file string
	var into *string
	for line := range strings.Lines(strings.ReplaceAll(text, "\r\n", "\n")) {
		f := strings.Fields(line)
		switch {
		case line == "--- old\n" && file != "":
			m.edits = append(m.edits, edit{file: file})
			into = &m.edits[len(m.edits)-1].old
		case line == "--- new\n" && into != nil:
			into = &m.edits[len(m.edits)-1].new
		case line == "--- end\n" && into != nil:
			e := &m.edits[len(m.edits)-1]
			e.old, e.new, into = strings.TrimSuffix(e.old, "\n"), strings.TrimSuffix(e.new, "\n"), nil
		case into != nil:
			*into += line
		case len(f) == 0 || f[0] == "#":
		case f[0] == "killed" && len(f) > 2:
			m.Rules = f[2:]
		case f[0] == "test" && len(f) == 2:
			m.test = f[1]
		case f[0] == "from" && len(f) == 2:
			seed, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil {
				return nil, fmt.Errorf("%s: from: %w", name, err)
			}
			m.From = seed
		case f[0] == "file" && len(f) == 2:
			file = f[1]
		case len(f) == 2:
			m.Words[f[0]] = f[1]
		default:
			return nil, fmt.Errorf("%s: unknown line %q", name, line)
		}
	}
	if len(m.Rules) == 0 || len(m.edits) == 0 || into != nil {
		return nil, fmt.Errorf("%s: incomplete", name)
	}
	return m, nil
}

func read(t *testing.T, name string) *Mutant {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "mutants", name+".txt"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := parse(name, string(b))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// readAll reads the mutants that have part in their name.
func readAll(t *testing.T, part string) (all []*Mutant) {
	t.Helper()
	files, _ := filepath.Glob("testdata/mutants/*.txt")
	for _, file := range files {
		if name := strings.TrimSuffix(filepath.Base(file), ".txt"); strings.Contains(name, part) {
			all = append(all, read(t, name))
		}
	}
	if len(all) == 0 {
		t.Fatalf("no mutant has %q in its name", part)
	}
	return all
}

// Match fails unless each mutant of the package under test fits the source, and has no words for its test but these.
func Match(t *testing.T, words ...string) {
	t.Helper()
	all := readAll(t, "")
	for _, m := range all {
		for word := range m.Words {
			if !slices.Contains(words, word) {
				t.Errorf("%s: unknown word %q", m.Name, word)
			}
		}
	}
	if _, err := switches(all); err != nil {
		t.Error(err)
	}
}

// Planted returns the mutant that is switched on in this process. Without one it skips the test.
func Planted(t *testing.T) *Mutant {
	t.Helper()
	name := os.Getenv(planted)
	if name == "" {
		t.Skip("no mutant is switched on")
	}
	return read(t, name)
}

// planted is the environment variable that switches one mutant on.
const planted = "EVENSONG_MUTANT"

// Run builds the package's tests with its mutants, switches on one after the other, and demands that its test fails by
// one of its rules. A mutant without a test of its own gets the usual one. Run needs EVENSONG_MUTANTS: "all", or a part
// of the names.
func Run(t *testing.T, usual string) {
	t.Helper()
	RunBuilt(t, usual, func(overlay string) (string, []string) { return build(t, overlay), nil })
}

// RunBuilt is Run for mutants in a program that the tests start. compile builds that program with the overlay. It
// returns the test program, and further variables for it.
func RunBuilt(t *testing.T, usual string, compile func(overlay string) (program string, env []string)) {
	t.Helper()
	part := os.Getenv("EVENSONG_MUTANTS")
	if part == "" {
		t.Skip("EVENSONG_MUTANTS is not set")
	}
	if part == "all" {
		part = ""
	}
	testcache.DependOnSource(t)
	all := readAll(t, part)
	program, env := compile(writeOverlay(t, all))
	for _, m := range all {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(program, "-test.run=^"+cmp.Or(m.test, usual)+"$", "-test.timeout=10m")
			// Some errors show in one of thousands of runs only.
			seeds := fmt.Sprintf("EVENSONG_SEEDS=%d-%d", m.From, m.From+40_000-1)
			cmd.Env = append(os.Environ(), planted+"="+m.Name, seeds, "EVENSONG_LONG=all")
			cmd.Env = append(cmd.Env, env...)
			out, err := cmd.CombinedOutput()
			if err == nil {
				t.Fatalf("survived: %s", out)
			}
			for line := range strings.Lines(string(out)) {
				if slices.ContainsFunc(m.Rules, func(rule string) bool { return strings.Contains(line, ": "+rule+":") }) {
					t.Logf("%.200s", strings.TrimSpace(line))
					return
				}
			}
			t.Fatalf("want a violation of one of %v:\n%s", m.Rules, out[max(0, len(out)-3000):])
		})
	}
}
