// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"fmt"
	"go/ast"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// compatFile has a line for each feature of Spread: row, feature, state, how Evensong does it, and tests, separated by
// tabs. docs/compatibility.md describes the differences for users.
const compatFile = "internal/testing/repolint/testdata/compatibility.tsv"

// catalogue lists the rows that the file must have: an upper-case letter and ranges of numbers.
var catalogue = map[string][][2]int{
	"R": {{1, 10}},
	"D": {{1, 12}, {20, 31}, {40, 52}},
	"G": {{1, 14}, {20, 34}, {40, 46}},
	"N": {{1, 17}},
	"F": {{1, 11}, {20, 23}},
	"M": {{1, 18}},
	"C": {{1, 9}, {20, 24}, {30, 46}, {60, 68}},
	"O": {{1, 11}, {20, 23}},
	"S": {{1, 11}},
	"A": {{1, 12}},
	"T": {{1, 13}},
	"L": {{1, 23}},
	"P": {{1, 11}, {20, 29}},
	"H": {{1, 25}, {40, 50}},
	"V": {{1, 9}},
	"W": {{1, 60}},
}

// rowsOf are the names of all rows of a catalogue.
func rowsOf(c map[string][][2]int) map[string]bool {
	rows := map[string]bool{}
	for letter, ranges := range c {
		for _, r := range ranges {
			for n := r[0]; n <= r[1]; n++ {
				rows[letter+strconv.Itoa(n)] = true
			}
		}
	}
	return rows
}

// The states of a feature. Only wishes (W), which Spread does not have either, may be "not yet".
const (
	stateDone      = "done"
	stateDifferent = "different"
	stateNotWanted = "not wanted"
	stateLater     = "not yet"
)

// checkCompat requires each row of the catalogue once, with a state and existing tests. A feature that is done or
// different needs at least one test. One that is not done needs a reason.
func checkCompat(catalogue map[string][][2]int) func(t *tree) []problem {
	return func(t *tree) []problem {
		f := t.byPath[compatFile]
		if f == nil {
			return []problem{{compatFile, 0, "there is no such file"}}
		}
		var out []problem
		open := rowsOf(catalogue)
		for i, line := range strings.Split(string(f.data), "\n") {
			if line == "" || line[0] == '#' {
				continue
			}
			cells := strings.Split(line, "\t")
			name := cells[0]
			bad := func(format string, args ...any) {
				out = append(out, problem{compatFile, i + 1, name + ": " + fmt.Sprintf(format, args...)})
			}
			if !open[name] {
				bad("not in the catalogue, or here twice")
				continue
			}
			delete(open, name)
			if len(cells) != 5 {
				bad("%d cells, want row, feature, state, how Evensong does it, tests", len(cells))
				continue
			}
			state, how, tests := cells[2], cells[3], strings.Fields(cells[4])
			switch state {
			case stateDone, stateDifferent:
				if len(tests) == 0 {
					bad("%s, and no test shows it", state)
				}
			case stateNotWanted:
			case stateLater:
				if name[0] != 'W' {
					bad("%s, which only wishes may be", state)
				}
			default:
				bad("state %q, want %s, %s, %s or for wishes %s", state, stateDone, stateDifferent, stateNotWanted, stateLater)
			}
			if state != "" && state != stateDone && how == "" {
				bad("%s, and no reason", state)
			}
			for _, x := range tests {
				if why := t.missingTest(x); why != "" {
					bad("test %s: %s", x, why)
				}
			}
		}
		for _, r := range slices.Sorted(maps.Keys(open)) {
			out = append(out, problem{compatFile, 0, r + ": no such row"})
		}
		return out
	}
}

// missingTest says why there is no test of this name; empty if there is one. A name is directory.TestName, followed by
// /part for a subtest, or directory.test_name for Python. The text after the last slash must occur in the directory, in
// a file or as the name of one.
func (t *tree) missingTest(name string) string {
	// The directory ends at the first dot before Test or test_.
	at := regexp.MustCompile(`\.(Test|test_|Fuzz|Example|Benchmark)`).FindStringIndex(name)
	if at == nil {
		return "want directory.TestName"
	}
	dir, rest := name[:at[0]], name[at[0]+1:]
	function, sub, _ := strings.Cut(rest, "/")
	if i := strings.LastIndexByte(sub, '/'); i >= 0 {
		sub = sub[i+1:]
	}
	found, foundSub := false, sub == ""
	for _, f := range t.files {
		if !strings.HasPrefix(f.path, dir+"/") || f.path == compatFile {
			continue
		}
		if path.Dir(f.path) == dir {
			if f.syntax != nil && strings.HasSuffix(f.path, "_test.go") {
				for _, d := range f.syntax.Decls {
					if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name == function {
						found = true
					}
				}
			}
			if strings.HasSuffix(f.path, ".py") && strings.Contains(string(f.data), "def "+function+"(") {
				found = true
			}
		}
		if !foundSub && (strings.Contains(path.Base(f.path), sub) || strings.Contains(string(f.data), sub) ||
			strings.Contains(string(f.data), strings.ReplaceAll(sub, "_", " "))) {
			foundSub = true
		}
	}
	switch {
	case !found:
		return "no function " + function + " in " + dir
	case !foundSub:
		return "nothing in " + dir + " is called " + sub
	}
	return ""
}

func TestCompatibility(t *testing.T) {
	tree := repository(t)
	report(t, checkCompat(catalogue)(tree))
	if t.Failed() {
		return
	}
	count := map[string]int{}
	for line := range strings.SplitSeq(string(tree.byPath[compatFile].data), "\n") {
		if cells := strings.Split(line, "\t"); len(cells) > 2 {
			count[cells[2]]++
		}
	}
	t.Logf("%d rows: %d done, %d different, %d not wanted, %d not yet", len(rowsOf(catalogue)), count[stateDone], count[stateDifferent], count[stateNotWanted], count[stateLater])
}

func TestCompatibilityObjects(t *testing.T) {
	small := map[string][][2]int{"D": {{1, 2}}, "W": {{5, 5}}}
	data := func(rows ...string) *tree {
		return made(compatFile, strings.Join(rows, "\n"), "a/x_test.go", "package a\nfunc TestX(t *testing.T) { t.Run(\"one case\", nil) }\n", "b/test_y.py", "def test_y(self):\n")
	}
	d1, d2, w5 := "D1\tn\tdone\t\ta.TestX", "D2\tn\tdifferent\tbecause\ta.TestX/one_case b.test_y", "W5\tn\tnot yet\tsoon\t"
	object(t, checkCompat(small), []row{
		{"fine", data(d1, d2, w5), nil},
		{"row missing", data(d1, w5), []string{"D2: no such row"}},
		{"row twice", data(d1, d1, d2, w5), []string{"D1: not in the catalogue, or here twice"}},
		{"no state", data("D1\tn\t\t\ta.TestX", d2, w5), []string{"state \"\""}},
		{"only wishes wait", data("D1\tn\tnot yet\tx\t", d2, w5), []string{"only wishes"}},
		{"no test", data("D1\tn\tdone\t\t", d2, w5), []string{"no test shows it"}},
		{"test that does not exist", data("D1\tn\tdone\t\ta.TestZ", d2, w5), []string{"no function TestZ"}},
		{"case that does not exist", data("D1\tn\tdone\t\ta.TestX/two", d2, w5), []string{"nothing in a is called two"}},
		{"no reason", data("D1\tn\tnot wanted\t\t", d2, w5), []string{"no reason"}},
		{"no file", made("a.md", ""), []string{"no such file"}},
	})
}
