// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"bytes"
	"path"
	"strings"
	"testing"
)

// checkEvidence requires a TestMutants in each package that has planted bugs, because CI finds them by that name.
func checkEvidence(t *tree) []problem {
	hasDriver := map[string]bool{}
	for _, f := range t.files {
		if strings.HasSuffix(f.path, "_test.go") && bytes.Contains(f.data, []byte("\nfunc TestMutants(")) {
			hasDriver[path.Dir(f.path)] = true
		}
	}
	var out []problem
	for _, f := range t.files {
		dir, _, isMutant := strings.Cut(f.path, "/testdata/mutants/")
		if isMutant && !hasDriver[dir] {
			out = append(out, problem{f.path, 0, "no TestMutants in ./" + dir + " plants this bug"})
		}
	}
	return out
}

func TestEvidence(t *testing.T) {
	report(t, checkEvidence(repository(t)))
	const driver = "package a\n\nfunc TestMutants() {}\n"
	object(t, checkEvidence, []row{
		{"fine", made("a/a_test.go", driver, "a/testdata/mutants/x.txt", ""), nil},
		{"no driver", made("a/a_test.go", driver, "b/testdata/mutants/x.txt", ""), []string{"no TestMutants in ./b"}},
	})
}
