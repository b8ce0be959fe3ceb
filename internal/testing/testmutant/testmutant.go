// SPDX-License-Identifier: Apache-2.0

// Package testmutant plants errors in the source of a protocol, and requires that a test of the package finds each of
// them. testdata/mutants of the package has one file for each:
//
//	# description of the error
//	killed by RULE ...        the test must name one of these rules
//	test NAME                 finds it; without this line the package's usual test
//	from SEED                 the first seed to try; [Run] can find and write it
//	schedules N               the number of seeds within which the test must find it; 40,000 by default
//	WORD VALUE                for the test, which reads it with Planted
//	file PATH                 from the directory of the package; from here on once for each change
//	--- old                   text that occurs exactly once
//	--- new                   replaces it
//	--- end
//
// All mutants of a package are built into one test program, because compiling and linking takes longer than most tests.
// Therefore they may change functions only, not types, constants or variables.
//
// # Which bugs to plant
//
// A mutant, which the manual calls a planted bug, proves that a checker works. It quotes source lines, so each
// restructuring has to update it. Plant one only in these cases:
//
//   - A seeded test, a model or an outside suite catches it. Such a test can stop reaching a case, and still pass.
//   - It names a promise of docs/guarantees.md, or a rule that docs/protocol lists by number or name. Never remove the
//     last mutant of such a rule.
//
// Do not plant a bug only to show that an ordinary unit test can fail. Try that once by hand when you write the test.
//
// # Run the mutants
//
// Run the checkers of a package, and then plant its bugs. A bug counts as caught only if the same test and seed pass
// without it. For the packages below testetcd, run the commands in their folder, without PACKAGE.
//
//	EVENSONG_SEEDS=all EVENSONG_LONG=all go test -timeout 30m PACKAGE
//	EVENSONG_MUTANTS=all go test -timeout 30m -v -run 'TestMutants$' PACKAGE
//
// A change of a protocol also changes what a seed does. If a bug then survives, or takes long to catch, the next
// command searches up to ten minutes for a seed, and writes it into the bug's file. In place of "all", you can give a
// part of the file's name.
//
//	EVENSONG_RESEED=1 EVENSONG_MUTANTS=all go test -count=1 -timeout 1h -run 'TestMutants$' PACKAGE
package testmutant

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Mutant is one planted error.
type Mutant struct {
	Name  string
	Rules []string          // one of them must find it
	Words map[string]string // for the test

	from      uint64 // the first seed to try
	schedules uint64 // the number of seeds to try
	test      string
	edits     []edit
}

// edit is one change to a file.
type edit struct{ file, old, new string }

func parse(name, text string) (*Mutant, error) {
	m := &Mutant{Name: name, Words: map[string]string{}, from: 1, schedules: maxSeeds}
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
		case f[0] == "from" && len(f) == 2 && file == "":
			seed, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil {
				return nil, fmt.Errorf("%s: from: %w", name, err)
			}
			m.from = seed
		case f[0] == "schedules" && len(f) == 2:
			count, err := strconv.ParseUint(f[1], 10, 64)
			if err != nil || count == 0 {
				return nil, fmt.Errorf("%s: schedules %s: want a positive number", name, f[1])
			}
			m.schedules = count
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

func fileOf(name string) string { return filepath.Join("testdata", "mutants", name+".txt") }

// seedPlace matches the line with a mutant's seed. Without one, it first matches the start of the changes.
var seedPlace = regexp.MustCompile(`(?m)^from .*\n|^file `)

// writeSeed sets the line "from" in the file of a mutant that has been read.
func writeSeed(name string, seed uint64) error {
	b, err := os.ReadFile(fileOf(name))
	if err != nil {
		return err
	}
	at := seedPlace.FindIndex(b)
	rest := string(b[at[0]:])
	if strings.HasPrefix(rest, "from ") {
		rest = string(b[at[1]:])
	}
	return os.WriteFile(fileOf(name), fmt.Appendf(nil, "%sfrom %d\n%s", b[:at[0]], seed, rest), 0o644)
}

func read(t *testing.T, name string) *Mutant {
	t.Helper()
	b, err := os.ReadFile(fileOf(name))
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
