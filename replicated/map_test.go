// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"testing"
	"testing/synctest"
)

type lostCount struct{ n int }

var _ = lostCount{}.n // only reflection reads the field

// A map refuses a type that would store nothing. Package statecodec tests which types these are.
func TestLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		_, count := OpenMap[lostCount](t.Context(), s, "m")
		const want = `open map "m": the field lostCount.n would get lost, because its name begins with a small letter`
		if got := fmt.Sprint(count); got != want {
			t.Error(got)
		}
	})
}
