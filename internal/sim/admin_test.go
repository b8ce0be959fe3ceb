// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"sync/atomic"
	"testing"

	"evensong/internal/testing/testseed"
)

// TestAdminMessages sends messages between the admin planes of daemons, with faults.
func TestAdminMessages(t *testing.T) {
	var arrived atomic.Uint64
	testseed.Each(t, 4, 10, func(seed uint64) string {
		n, bad := RunLetters(seed, linearProfiles[seed%uint64(len(linearProfiles))])
		arrived.Add(uint64(n))
		return bad
	})
	if t.Logf("%d messages", arrived.Load()); testseed.Several() && arrived.Load() < 500 {
		t.Errorf("only %d messages have arrived", arrived.Load())
	}
}
