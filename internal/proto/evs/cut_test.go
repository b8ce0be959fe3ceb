// SPDX-License-Identifier: Apache-2.0

package evs

import "testing"

func TestCutTextIsBounded(t *testing.T) {
	cuts := []Link{{"b", "a"}}
	for _, to := range "bcdefghi" {
		cuts = append(cuts, Link{"a", string(to)})
	}
	const want = "packets do not pass between b and a, nor from a to c, nor from a to d, nor from a to e, " +
		"nor from a to f, nor on 3 other links"
	if got := CutText(cuts); got != want {
		t.Errorf("got %q", got)
	}
}
