// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/testing/testseed"
)

// A daemon that is awake probes and counts the live daemons early if both are due soon. It then continues at the usual
// rate, and does nothing before that is due.
func TestAwake(t *testing.T) {
	d := newDuet(t, 1, false)
	d.to(StateOperational)
	m := d.m
	interval := m.cfg.ProbeInterval
	probes := 0
	for end := d.now + 60*interval; d.now < end; d.now += interval / 10 {
		d.join(d.says(packet.StateOperational))  // the other member lives
		m.table.Aging.Living = peers.LargeAt + 1 // or so it was
		due, slack := m.tickAt, m.timers.QuickProbe*2/5
		d.do(m.Awake)
		for _, s := range d.fx.Sends {
			if s.Kind == packet.KindProbe {
				probes++
			}
		}
		early, census := due-d.now, m.table.Aging.Living == peers.LargeAt
		if soon := early <= slack; soon != census || soon != (len(d.fx.Sends) > 0) {
			t.Fatalf("%v before something is due: %d packets sent, census taken %v", early, len(d.fx.Sends), census)
		}
	}
	if probes < 50 || probes > 66 {
		t.Errorf("%d probes in 60 intervals", probes)
	}
}

// TestRestartKeepsOthersTogether: a daemon crashes and starts again at once. The others stay together, whenever its
// first Joins reach each of them.
func TestRestartKeepsOthersTogether(t *testing.T) {
	for seed := range testseed.Of(t, 30, 150) {
		c := newCluster(t, seed, 3)
		c.Jitter = 5 * time.Millisecond
		c.startAll(0)
		c.Pass(3 * time.Second)
		c.kill(1)
		c.Pass(time.Duration(c.Rand.Int64N(int64(100 * time.Millisecond))))
		c.start(1)
		c.Pass(3 * time.Second)
		for i, other := range []int{2, -1, 0} {
			if i == 1 {
				continue
			}
			for _, in := range c.nodes[i].installs[1:] {
				if in.at > 2*time.Second && !slices.Contains(in.members, c.nodes[other].id) {
					t.Errorf("seed %d: at %v, d%02d installed %v without d%02d", seed, in.at, i, in.members, other)
				}
			}
		}
	}
}
