// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"
	"time"

	"evensong/internal/testing/testseed"
)

// TestLostRingNumbers runs the crashes and puts of the profile "damage". In place of its damage, daemons lose their
// ring numbers twice. No put may be lost, and the cluster must need no operator.
func TestLostRingNumbers(t *testing.T) {
	p := mustProfile("damage")
	for seed := range testseed.Of(t, 3, 100) {
		w := newWorld(seed)
		play := w.plan(&p)
		w.damage.victim, w.damage.count = new(host), 1 // no other disk gets damaged
		for range 2 {
			h := w.hosts[w.disks.IntN(len(w.hosts))]
			w.at(time.Second+time.Duration(w.disks.Int64N(int64(4*time.Second))), func() {
				h.crash()
				h.disk, h.data.restored = 0, true
				h.start()
			})
		}
		play()
		r := w.judge()
		if r.Failed() {
			t.Fatalf("seed %d: %v", seed, r.Violations)
		}
	}
}
