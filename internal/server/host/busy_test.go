// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"
)

func TestOnlyOwnWorkIsBusy(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name        string
		delay, used time.Duration
		want        bool
	}{
		{"prompt at full load", ms, 2 * ms, false},
		{"stopped", 200 * ms, ms, false},
		{"collects garbage", 20 * ms, 15 * ms, true},
	} {
		if isBusy(c.delay, c.used) != c.want {
			t.Errorf("%s: want %v", c.name, c.want)
		}
	}
}
