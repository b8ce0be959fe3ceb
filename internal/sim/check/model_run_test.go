// SPDX-License-Identifier: Apache-2.0

package check

import (
	"testing"

	"evensong/internal/testing/testseed"
)

func TestCorrectHistoriesPass(t *testing.T) {
	histories, untested := 0, map[string]int{}
	for seed := range testseed.Of(t, 10, 80) {
		histories++
		h := modelHistory(seed, 2+int(seed%4), 1500)
		r := Check(h)
		if !r.OK() {
			t.Fatalf("seed %d: %v", seed, r.Violations)
		}
		for _, u := range r.Untested() {
			untested[u]++
		}
	}
	for u, n := range untested {
		if testseed.Several() && n == histories {
			t.Errorf("%s is untested by all %d histories", u, n)
		}
	}
}
