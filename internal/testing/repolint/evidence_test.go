// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const evidencePage = "CONTRIBUTING.md"

// evidenceRow is a row of the page's first table: a package, and the number of its planted bugs.
var evidenceRow = regexp.MustCompile("(?m)^\\| `\\./([^`]+)` \\|[^|]*\\| (\\d+) \\|")

// checkEvidence requires the page to list each package that has planted bugs, with their number.
func checkEvidence(t *tree) []problem {
	f := t.byPath[evidencePage]
	if f == nil {
		return []problem{{evidencePage, 0, "missing"}}
	}
	counts := map[string]struct{ listed, planted int }{}
	for _, m := range evidenceRow.FindAllStringSubmatch(string(f.data), -1) {
		c := counts[m[1]]
		c.listed, _ = strconv.Atoi(m[2])
		counts[m[1]] = c
	}
	for _, f := range t.files {
		if dir, _, ok := strings.Cut(f.path, "/testdata/mutants/"); ok {
			c := counts[dir]
			c.planted++
			counts[dir] = c
		}
	}
	var out []problem
	for _, dir := range slices.Sorted(maps.Keys(counts)) {
		if c := counts[dir]; c.listed != c.planted {
			out = append(out, problem{evidencePage, 0, fmt.Sprintf("./%s has %d planted bugs, not %d", dir, c.planted, c.listed)})
		}
	}
	return out
}

func TestEvidence(t *testing.T) {
	report(t, checkEvidence(repository(t)))
	const listed = "| `./a` | order | 1 | x |\n"
	object(t, checkEvidence, []row{
		{"fine", made(evidencePage, listed, "a/testdata/mutants/x.txt", ""), nil},
		{"gone", made(evidencePage, listed), []string{"./a has 0 planted bugs, not 1"}},
		{"not listed", made(evidencePage, "", "b/testdata/mutants/x.txt", ""), []string{"./b has 1 planted bugs, not 0"}},
	})
}
