// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// TestTransferOnNarrowLink sends a snapshot beside writes. Each machine has an uplink of 10 Mbit/s, and a round trip
// takes 40 ms. The seed chooses the length of the uplinks' queues.
func TestTransferOnNarrowLink(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 24) {
		queue := millis(20, 1000, 100, 400)[seed%4]
		synctest.Test(t, func(t *testing.T) { playNarrowTransfer(t, seed, queue) })
	}
}

func playNarrowTransfer(t *testing.T, seed uint64, queue time.Duration) {
	const (
		size     = 16 << 20
		trip     = 40 * time.Millisecond
		byteTime = 800 * time.Nanosecond
		// maxWait is the longest time in a queue that leaves the token most of its timeout.
		maxWait = 100 * time.Millisecond
	)
	x := newDiskTrial(t, seed, map[string]int{})
	x.logBytes = 4 * smallLog
	x.startDaemons(Config{Seed: seed, Delay: trip / 2})
	x.c.inject(func(d *daemon) { d.Uplink = &network.Lane{ByteTime: byteTime, Queue: queue} }, x.c.daemons...)
	x.heal()
	x.awaitTrims("LIVE", 0)
	var holders []*term
	for _, d := range x.c.daemons {
		holders = append(holders, newProgram(t, x.c, d).hold(d.Name))
	}
	m := x.shuffled()[0]
	x.stop(m)
	x.moveAside(m)
	x.locked(func() { x.snapshotBytes = size })
	ring := configurationAt(m.daemon).ID
	x.start(m, false)
	x.await("LIVE", "the transfer begins", func() bool { return m.volume.restores > 0 })
	begin, writes := time.Now(), -x.visibleNow()
	var wait time.Duration
	for isOver := false; !isOver && time.Since(begin) < repairTime; time.Sleep(pollTime) {
		x.c.net.Lock()
		for _, d := range x.c.daemons {
			wait = max(wait, d.Uplink.FreeAt-x.c.net.Now())
		}
		x.c.net.Unlock()
		x.locked(func() { isOver = m.volume.restored > 0 })
	}
	took := time.Since(begin)
	writes += x.visibleNow()
	share := float64(time.Duration(size)*byteTime) / float64(took)
	t.Logf("queue of %v: %.0f %% of the link, beside %.0f writes a second; a packet waits up to %v",
		queue, 100*share, float64(writes)/took.Seconds(), wait.Round(time.Millisecond))
	x.awaitService("LIVE", x.members...)
	isSameRing := !slices.ContainsFunc(x.c.daemons, func(d *daemon) bool { return configurationAt(d).ID != ring })
	isHeld := !slices.ContainsFunc(holders, func(h *term) bool { return h.began.Load() == nil || h.lost.Load() != nil })
	x.require(isSameRing && isHeld, "LOCAL", "same view: %t; all locks are held: %t", isSameRing, isHeld)
	x.require(wait <= maxWait, "LOCAL", "the transfer delays the token by %v", wait)
	x.require(share > 0.5 && writes > 0, "LIVE", "the transfer gets %.2f of the link, beside %d writes", share, writes)
}
