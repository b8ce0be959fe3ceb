// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// LIVE-21: senders fill an uplink with a short queue, and share it.
func TestFullUplinks(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 4), 48) {
		l := layout{[][]int{{1, 1, 1}, {3, 3}}[seed/2%2], millis(20, 40, 80)[seed%3], 10}
		r := linkRow{layout: l, queue: 20 * time.Millisecond, isFromAll: seed%2 == 0, variant: "steady"}
		s := r.play(t, seed)
		if s.goodput < 70 || s.dropped > 3 || s.fairness < 1.0/3 || s.views+s.locks > 0 {
			t.Errorf("LIVE-21: %v: %+v", r, s)
		}
	}
}

// LIVE-21: a sender without congestion control costs the others neither their locks nor their share.
func TestFloodingSender(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 24) {
		l := layout{[][]int{{1, 1, 1}, {3, 3}}[seed/2%2], 20 * time.Millisecond, 10}
		r := linkRow{layout: l, queue: 20 * time.Millisecond, isFromAll: true, variant: "fixed"}
		if s := r.play(t, seed); s.goodput < 25 || s.fairness < 0.1 || s.views+s.locks > 0 {
			t.Errorf("LIVE-21: %v: %+v", r, s)
		}
	}
}

// Without pacing, windows and rotations must not raise each other until the queue is full.
func TestNarrowUplinkWithoutPacing(t *testing.T) {
	testlong.Test(t, "a long simulation")
	l := layout{[]int{3, 3}, time.Millisecond, 2}
	r := linkRow{layout: l, queue: 200 * time.Millisecond, isFromAll: true, variant: "unaccelerated"}
	for seed := range testseed.Of(t, 1, 12) {
		if s := r.play(t, seed); s.views+s.locks > 0 {
			t.Errorf("LIVE-21: %+v", s)
		}
	}
}

// LIVE-21: on a long, fast path, senders share the gap.
func TestFullGap(t *testing.T) {
	testlong.Test(t, "a long simulation")
	l := layout{[]int{1, 1, 1}, 80 * time.Millisecond, 100}
	s := linkRow{layout: l, queue: 20 * time.Millisecond, isFromAll: true, variant: "steady"}.play(t, 1)
	if s.fairness < 1.0/3 {
		t.Errorf("LIVE-21: %+v", s)
	}
}

// A sudden delay is no reason to starve a light load. The seeds select uplinks of 10 Mbit/s, because nine daemons
// on 2 Mbit/s overflow their queue and pause for longer, which LIVE-18 excepts.
func TestLateUplinkUnderLightLoad(t *testing.T) {
	testlong.Test(t, "a long simulation")
	late := siteFault{run: func(x *siteTrial) { x.delayUplink(600 * time.Millisecond) }}
	for seed := range testseed.Of(t, 2, 24) {
		s := late.play(t, 4*seed+2+seed%2, true)
		if s.pause > 4*time.Second || s.messages+s.views > 0 {
			t.Errorf("LIVE-18: %+v", s)
		}
	}
}
