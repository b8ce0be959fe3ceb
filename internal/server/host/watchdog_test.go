// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"testing/synctest"
	"time"
)

// The loop parks during the watchdog's last nap, so both notice the same stall.
func TestStallCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		reports := 0
		limit := func() time.Duration { return 100 * time.Millisecond }
		w := newWatchdog(limit, &stats, func(time.Duration) { reports++ })
		for range 2 {
			time.Sleep(time.Second)
			w.overslept(900 * time.Millisecond)
			time.Sleep(time.Millisecond)
			w.overslept(950 * time.Millisecond)
		}
		if reports != 2 || stats.Stalls() != 2 {
			t.Errorf("two stalls make %d reports, and count %d times", reports, stats.Stalls())
		}
	})
}
