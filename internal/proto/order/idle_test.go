// SPDX-License-Identifier: Apache-2.0

package order

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
)

// The token of an idle ring wakes its daemons three times in a token timeout, and other events rarely do. Probes leave
// while all daemons are awake for the token.
func TestIdleRingSleeps(t *testing.T) {
	w := newTeam(t, 1472, 1472, 1472)
	w.Pass(time.Second)
	var last [3]time.Duration
	var wakes, probes [3]int
	w.sent = func(who int, sends []packet.Send) {
		if w.Now-last[who] > 2*time.Millisecond {
			wakes[who]++
		}
		last[who] = w.Now
		for _, s := range sends {
			if s.Kind == packet.KindProbe && slices.Contains(s.To, virtual.Address((who+1)%3)) {
				probes[who]++
			}
		}
	}
	const seconds = 20
	w.Pass(seconds * time.Second)
	for i := range wakes {
		t.Logf("daemon %d: %.1f times a second, and %.1f probes", i, float64(wakes[i])/seconds, float64(probes[i])/seconds)
		if wakes[i] < 12*seconds || wakes[i] > 14*seconds {
			t.Errorf("daemon %d was woken %d times in %d s, want 13 a second", i, wakes[i], seconds)
		}
		if probes[i] < 4*seconds || probes[i] > 6*seconds {
			t.Errorf("daemon %d sent %d probes in %d s, want about 5 a second", i, probes[i], seconds)
		}
	}
}
