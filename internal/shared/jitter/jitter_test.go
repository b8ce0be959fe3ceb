// SPDX-License-Identifier: Apache-2.0

package jitter

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Clients that are a microsecond apart spread over the whole range.
func TestShorten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pauses []int64
		for range 100 {
			time.Sleep(time.Microsecond)
			pauses = append(pauses, Shorten(time.Second).Milliseconds())
		}
		least, most := slices.Min(pauses), slices.Max(pauses)
		if least < 750 || most > 1000 || most-least < 200 {
			t.Errorf("the pauses range from %d to %d ms, want about 750 to 1000", least, most)
		}
	})
}
