// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// TestTransferOnNarrowLink sends a snapshot beside writes. Each machine has an uplink of 10 Mbit/s, and a round trip
// takes 40 ms. The seed chooses the length of the uplinks' queues.
func TestTransferOnNarrowLink(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 24) {
		queue := []time.Duration{20 * ms, 1000 * ms, 100 * ms, 400 * ms}[seed%4]
		x := newDiskTrial()
		x.logBytes = 4 * smallLog
		x.play(t, scenario.Config{Seed: seed, Delay: 20 * ms}, func() { x.playNarrowTransfer(queue) })
	}
}

func ringAt(h *rig.Host) (id evs.ConfID) {
	h.Ask(func(m *node.Machine, _ time.Duration) { id = m.Configuration().ID })
	return id
}

func (x *diskTrial) playNarrowTransfer(queue time.Duration) {
	const (
		size     = 16 << 20
		byteTime = 800 * time.Nanosecond
		// maxWait is the longest time in a queue that leaves the token most of its timeout.
		maxWait = 100 * time.Millisecond
	)
	for _, h := range x.Hosts {
		h.Locked(func() { h.Uplink = &network.Lane{ByteTime: byteTime, Queue: queue} })
	}
	x.heal()
	x.awaitTrims("LIVE", 0)
	var held atomic.Int64
	for _, h := range x.Hosts {
		s := x.Open(h, "")
		x.Go(func(ctx context.Context) {
			_ = s.Lock(ctx, h.Name, func(ctx context.Context, _ replicated.Token) error { // held tells the result
				held.Add(1)
				defer held.Add(-1)
				<-ctx.Done()
				return nil
			})
		})
	}
	m := x.shuffled()[0]
	x.stop(m)
	x.moveAside(m)
	x.Locked(func() { x.snapshotBytes = size })
	ring := ringAt(m.Host)
	x.start(m, false)
	x.Await("LIVE", "the transfer begins", func() bool { return m.volume.restores > 0 })
	begin, writes := time.Now(), -x.visibleNow()
	var wait time.Duration
	for isOver := false; !isOver && time.Since(begin) < scenario.Patience; time.Sleep(10 * ms) {
		for _, h := range x.Hosts {
			h.Locked(func() { wait = max(wait, h.Uplink.FreeAt-h.Net.Now()) })
		}
		x.Locked(func() { isOver = m.volume.restored > 0 })
	}
	took := time.Since(begin)
	writes += x.visibleNow()
	share := float64(time.Duration(size)*byteTime) / float64(took)
	x.T.Logf("queue of %v: %.0f %% of the link, beside %.0f writes a second; a packet waits up to %v",
		queue, 100*share, float64(writes)/took.Seconds(), wait.Round(time.Millisecond))
	x.awaitService("LIVE", x.members...)
	isSameRing := !slices.ContainsFunc(x.Hosts, func(h *rig.Host) bool { return ringAt(h) != ring })
	isHeld := held.Load() == int64(len(x.Hosts))
	x.Require(isSameRing && isHeld, "LOCAL", "same view: %t; all locks are held: %t", isSameRing, isHeld)
	x.Require(wait <= maxWait, "LOCAL", "the transfer delays the token by %v", wait)
	x.Require(share > 0.5 && writes > 0, "LIVE", "the transfer gets %.2f of the link, beside %d writes", share, writes)
}
