// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// All members of a ring with a slow token want to send. Their hurries grow only in proportion to their number.
func TestLargeRingHurries(t *testing.T) {
	const n = 40
	w := newNet(t, 1, n, Config{}, false)
	w.start()
	w.Pass(time.Second)
	w.Delay = 3 * time.Millisecond
	for i := range n {
		w.submit(i, 1)
	}
	w.Pass(time.Second)
	w.wantAll(n)
	for i, m := range w.members {
		if hurries := m.sent[packet.KindHurry][0]; hurries > maxHurries {
			t.Fatalf("large-hurries: member %d has sent %d", i, hurries)
		}
	}
}

// The members of a large ring probe their paths after its start, and not all at once.
func TestLargeRingProbes(t *testing.T) {
	const n = 40
	w := newNet(t, 1, n, Config{}, false)
	w.start()
	timeout := w.members[0].m.cfg.TokenTimeout
	for i, want := range [][2]int{{0, 0}, {1, n / 2}, {n / 2, n}, {n, n}} {
		w.Pass(timeout)
		known := 0
		for _, m := range w.members {
			if !m.m.path.Single() {
				known++
			}
		}
		if known < want[0] || known > want[1] {
			t.Errorf("large-probes: after %d token timeouts, %d members know their paths", i+1, known)
		}
	}
}
