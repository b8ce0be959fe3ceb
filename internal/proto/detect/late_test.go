// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/health"
	"evensong/internal/proto/peers"
	"evensong/internal/testing/testseed"
)

// slowEndsByPairs applies the rule of slowEnds to each late path in turn.
func (f *fixture) slowEndsByPairs(living peers.Set) peers.Set {
	slow := f.latePaths()
	isSlower := func(a, b int) bool {
		other := f.delays.At(b)
		seemsHealthy := other.Trip().Known() && !other.WasLate(f.now)
		return b == 0 || (seemsHealthy && f.delays.At(a).Growth() > 2*other.Growth()+nearRoundTrip)
	}
	for a := range f.rows {
		for b := range f.rows {
			switch {
			case !living.Has(a) || !living.Has(b) || !f.ReportsLate(a, b):
			case isSlower(a, b):
				slow.Add(a)
			case isSlower(b, a):
				slow.Add(b)
			}
		}
	}
	return slow
}

func TestSlowEndsMatchPairs(t *testing.T) {
	for seed := range testseed.Of(t, 100, 5000) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		f := newFixture(2+rnd.IntN(20), ms)
		living := peers.Set{rnd.Uint64() | rnd.Uint64() | 1}.And(f.table.Members)
		for s := 1; s < len(f.rows); s++ {
			path := f.delays.At(s)
			path.report.late = peers.Set{rnd.Uint64() & rnd.Uint64() & rnd.Uint64()}.And(f.table.Members)
			trip := ms << rnd.IntN(8)
			for i := range time.Duration(3) {
				path.Note(f.now+(i+1)*probeInterval, trip, false, health.Limits{Headroom: 100 * ms})
			}
			if rnd.IntN(8) == 0 {
				path.Delay = health.Delay{}
			}
		}
		f.now += time.Second
		if got, want := f.slowEnds(f.now, living), f.slowEndsByPairs(living); got != want {
			t.Fatalf("seed %d: the slow ends are %b, want %b", seed, got[0], want[0])
		}
	}
}

// A peer that misses the probes of this daemon sends its own more often, and each of them echoes the same old stamp.
func TestOneDelayedStampIsOneSample(t *testing.T) {
	f := newFixture(3, ms)
	peer := f.rows[1]
	f.paths[1].trip = 337 * ms
	for range 8 {
		f.now += probeInterval / 8
		f.receive(peer)
	}
	f.Update(f.now)
	if trip := f.RoundTrip(peer.ID).Present(); f.IsLate(peer) || trip != ms {
		t.Fatalf("LIVE-1: after one delayed probe, the round trip is %v, and late is %v", trip, f.IsLate(peer))
	}
	f.ObserveSent(f.now)
	f.pass(2 * probeInterval)
	if !f.IsLate(peer) {
		t.Error("the peer is not late after three delayed probes")
	}
}
