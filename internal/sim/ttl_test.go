// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/testlong"
)

// runExpiryWithFaults runs one schedule with the faults of a profile. It returns how many entries have ended.
func runExpiryWithFaults(seed uint64) (ended int, bad string) {
	const longest = 8 * time.Second
	r := rand.New(rand.NewPCG(seed, 0x771))
	w, end := newDataWorld(seed, r, 20*time.Second)
	x := newExpiry(w, r)
	for range 60 {
		ttl := time.Duration(1+r.Int64N(longest.Milliseconds())) * time.Millisecond
		w.at(x.delay(end), func() { x.put(x.someHost(), ttl) })
	}
	w.endFaults(end)
	if w.failure == nil && w.hosts[0].node.Replica().State() == replica.StateStarted {
		last := x.put(w.hosts[0], longest)
		w.runUntil(w.now + 2*longest)
		left := w.hosts[0].applier.State().Len(datajson.DefaultSpace, "m")
		if !last.ended || left > 0 {
			w.fail("DATA-11", "without faults, %d entries outlive twice their time; the last one is %+v", left, *last)
		}
	}
	return x.result()
}

// TestExpiry lets entries end in whole clusters with faults.
func TestExpiry(t *testing.T) {
	eachCounting(t, testlong.Size[uint64](t, 1, 4), 10, 20, "ended entries", runExpiryWithFaults)
}

// TestExpiryTimes lets entries and leases end with slow commits, outages and changes of the ticks' sender.
func TestExpiryTimes(t *testing.T) {
	testlong.Test(t, "a long simulation")
	eachCounting(t, 10, 300, 20, "ended entries and leases", RunExpiry)
}
