// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"math"
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// LIVE-9: members with dead paths do not retransmit each packet in vain. Member 3 sends. It cannot reach member 5, and
// neither can members 0 and 1, which see the requests first.
func TestDeadPathYields(t *testing.T) {
	const packets = 5000
	w := idleNet(t, 1, 6, Config{}, true)
	for _, i := range []int{0, 1, 3} {
		w.members[i].mute[5] = true
	}
	w.submit(3, packets)
	w.Pass(time.Second)
	w.wantAll(packets)
	datagrams := func(i int) int { return w.members[i].sent[packet.KindData][0] }
	vain := datagrams(0) + datagrams(1)
	needed := datagrams(2)
	if vain >= needed/2 {
		t.Errorf("dead-path: %d retransmissions are in vain, and %d needed", vain, needed)
	}
}

// Member 3 has the only working path to member 4, and yields for an earlier reason. Three members see requests first.
func TestDeadPathBeforeYieldingMember(t *testing.T) {
	w := idleNet(t, 1, 5, Config{}, true)
	for _, m := range w.members[:3] {
		m.mute[4] = true
	}
	w.members[3].m.repair.yieldsUntil = math.MaxUint64
	w.submit(0, 1)
	w.Pass(time.Second)
	if len(w.lost) > 0 {
		t.Fatalf("dead-path: the ring ends: %v", w.lost)
	}
	w.wantAll(1)
}
