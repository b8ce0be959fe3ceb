// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"
)

// Each letter is the sample of one second: L is a long wait, and R a long wait that the machine must learn of.
func TestOnlyLastingWaitsAreReported(t *testing.T) {
	for _, samples := range []string{"LLLRRR..", "LLL..LLL..LLL", "LL.R.R", "LLLR..LLLR"} {
		var k slowStreak
		for i, letter := range samples {
			got := k.shouldReport(time.Duration(i)*time.Second, letter != '.')
			if got != (letter == 'R') {
				t.Errorf("%s: sample %d is reported: %v", samples, i, got)
			}
		}
	}
}

// Distance raises the limit, but the loop's own waits do not.
func TestOwnWaitsAreNoDistance(t *testing.T) {
	var k slowStreak
	distant := k.limit(50 * time.Millisecond)
	k.limit(0)
	k.shouldReport(0, true)
	busy := k.limit(50 * time.Millisecond)
	if distant != 500*time.Millisecond || busy != 10*time.Millisecond {
		t.Errorf("the limit is %v for a distant daemon, and %v for a busy one", distant, busy)
	}
}
