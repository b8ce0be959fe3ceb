// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"testing"
	"time"

	"evensong/internal/server/config"
)

// Addresses in different networks choose long timers only beside a timer that is set.
func TestTimersOfDifferentNetworks(t *testing.T) {
	const short, long = 250 * time.Millisecond, 2 * time.Second
	for _, row := range []struct {
		timers      config.Timers
		isEmbedded  bool
		timeout     time.Duration
		wide, local bool
	}{
		{timeout: short, wide: true},
		{isEmbedded: true, timeout: short},
		{timers: config.Timers{Profile: config.ProfileLAN}, timeout: short, local: true},
		{timers: config.Timers{Profile: config.ProfileWAN}, timeout: long},
		{timers: config.Timers{Lookup: time.Second}, timeout: long},
		{timers: config.Timers{TokenTimeout: time.Second}, timeout: time.Second},
	} {
		got := MembershipConfig(&config.Config{Wide: true, Embedded: row.isEmbedded, Timers: row.timers})
		if got.TokenTimeout != row.timeout || got.Wide != row.wide || got.Local != row.local {
			t.Errorf("%+v: the token timeout is %v, Wide is %v, Local is %v", row, got.TokenTimeout, got.Wide, got.Local)
		}
	}
}
