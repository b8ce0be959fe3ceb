// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"
)

// A starved daemon needs 300 ms to merge, and is accused 100 ms later. It must not repeat that for ever.
func TestGapCountsFromReturn(t *testing.T) {
	m, all := matrixOf(3, nil, false, func(int, int) bool { return true })
	m.confSet = all
	m.timers.base = 250 * time.Millisecond
	now := time.Minute
	isUnsound := false
	for range 4 {
		isUnsound = m.health.Accused(m.healthTime(now))
		m.tellInstalled(now+300*time.Millisecond, set{})
		now += 400 * time.Millisecond
	}
	if !isUnsound {
		t.Error("LIVE-12: the daemon is sound after four accusations")
	}
}
