// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"
	"time"
)

// Both ways to notice a vanished host keep the client timeout, and neither is hasty.
func TestClientTimeout(t *testing.T) {
	for _, timeout := range []time.Duration{LeastClientTimeout, 5900 * time.Millisecond, 17 * time.Second, DefaultClientTimeout, time.Hour} {
		k := keepalive(timeout)
		idle, busy := k.Idle+time.Duration(k.Count)*k.Interval, k.sweep+k.Interval
		if k.Count < 2 || k.Idle < time.Second || idle > timeout || busy > timeout || min(idle, busy) < timeout/2 {
			t.Errorf("%v: noticed after %v of silence, and after %v with bytes under way (%+v)", timeout, idle, busy, k)
		}
	}
}
