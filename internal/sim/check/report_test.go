// SPDX-License-Identifier: Apache-2.0

package check

import (
	"slices"
	"strings"
	"testing"
)

func TestReportShowsVerdictsAndProof(t *testing.T) {
	r := Check(&History{Records: parseHistory(t, boot+`a send 3/1 agreed; a dlv 3/1; a dlv 3/1`)})
	if got := r.Rule("EVS-2"); got.Antecedents != 2 || got.Violations != 1 {
		t.Errorf("the rule has the result %+v", got)
	}
	if !slices.Contains(r.Coverage, Counter{"merges", 1}) {
		t.Errorf("the coverage is %v", r.Coverage)
	}
	if got := strings.Join(r.Violated(), " "); got != "EVS-2" {
		t.Errorf("violated: %s", got)
	}
	if len(r.Violations) != 1 || len(r.Violations[0].Window) != 2 {
		t.Fatalf("violations: %v", r.Violations)
	}
	const want = "EVS-2: a/00000011 delivers agreed message 1.0 of ring 3.00000003 twice\n" +
		"a/00000011 deliver from a/00000011 in R:3.00000003 agreed seq 1.0 digest bc2 length 8"
	if got := r.Violations[0].String() + "\n" + Describe(&r.Violations[0].Window[0]); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

// One broken rule breaks at many places: all are counted, a few are listed.
func TestReportIsBounded(t *testing.T) {
	text := boot + `a send 3/1 agreed`
	for range 3 * maxViolationsPerRule {
		text += `; a dlv 3/1`
	}
	r := Check(&History{Records: parseHistory(t, text)})
	if n := r.Rule("EVS-2").Violations; n != 3*maxViolationsPerRule-1 || len(r.Violations) != maxViolationsPerRule {
		t.Errorf("%d counted, %d listed", n, len(r.Violations))
	}
}
