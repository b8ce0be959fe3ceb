// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// LIVE-18: a short outage or a queue on an uplink changes no view, and costs no message.
func TestGroupsBetweenSites(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 12), 240) {
		synctest.Test(t, func(t *testing.T) {
			sizes := [][]int{{3, 2}, {1, 1, 1}, {3, 3, 3}}[seed/2%3]
			x := layout{sizes: sizes, trip: millis(10, 20, 40, 80, 150)[seed%5]}.start(t, seed, nil)
			holder := newProgram(t, x.Cluster, x.daemons[0]).hold("job")
			x.join()
			stop := x.members[seed%uint64(len(x.members))].sendEvery(t, 50*time.Millisecond)
			time.Sleep(time.Second)
			uplink := &x.uplinks[seed/6%uint64(len(sizes))]
			if seed%2 == 0 {
				crosses := func(from, to *network.Machine) bool {
					return (from.Uplink == uplink) != (to.Uplink == uplink)
				}
				x.inject(func(d *daemon) { d.Drops = crosses }, x.daemons...)
				time.Sleep(time.Second)
				x.inject(func(d *daemon) { d.Drops = nil }, x.daemons...)
			} else {
				x.inject(func(*daemon) { uplink.Delay += time.Second }, x.daemons[0])
				time.Sleep(20 * time.Second)
				x.inject(func(*daemon) { uplink.Delay -= time.Second }, x.daemons[0])
			}
			time.Sleep(5 * time.Second)
			sent := stop()
			time.Sleep(5 * time.Second)
			for i, m := range x.members {
				if m.views.Load() != 0 || m.messages.Load() != sent || sent < 140 || holder.lost.Load() != nil {
					t.Fatalf("LIVE-18: member %d has %d views, and %d of %d messages; the lock is lost: %t",
						i, m.views.Load(), m.messages.Load(), sent, holder.lost.Load() != nil)
				}
			}
		})
	}
}

// LIVE-19: the membership fits narrow uplinks, with groups and without.
func TestNarrowUplinks(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 100) {
		l := narrowLayouts[seed/2%2]
		most := []int{84, 450}[seed/2%2] // kbit/s: a fifth more than short probes at the intervals of the wide timers
		synctest.Test(t, func(t *testing.T) {
			x := l.start(t, seed, nil)
			time.Sleep(5 * time.Second)
			if seed%2 == 1 {
				x.join()
			}
			rate := x.idleRate()
			t.Logf("an idle uplink carries %d kbit/s", rate)
			if rate > most {
				t.Errorf("LIVE-19: an idle uplink carries %d kbit/s, want at most %d", rate, most)
			}
			victim := x.daemons[1+int(seed/4%uint64(len(x.daemons)-1))]
			x.wantOneChange("crash", func() { x.Crash(victim.Name) })
			x.wantOneChange("restart", func() { x.Restart(victim.Name) })
			x.inject(func(d *daemon) { d.Part = int(d.Name[0]) }, x.daemons...)
			time.Sleep(time.Duration(10+seed/4%2*60) * time.Second)
			began := time.Now()
			x.Heal()
			x.awaitAll()
			t.Log("the merge has taken", time.Since(began))
		})
	}
}

// wantOneChange demands that the first daemon installs one configuration for a change.
func (x *siteTrial) wantOneChange(what string, change func()) {
	d := x.daemons[0]
	rings := []evs.RingID{configurationAt(d).ID.New}
	x.inject(func(d *daemon) {
		d.faults.observe = func(*node.Effects) { rings = slices.Compact(append(rings, d.node.Configuration().ID.New)) }
	}, d)
	began := time.Now()
	change()
	x.t.Logf("the %s has taken %v", what, time.Since(began))
	time.Sleep(5 * time.Second)
	x.inject(func(d *daemon) { d.faults.observe = nil }, d)
	if len(rings) != 2 {
		x.t.Errorf("LIVE-19: a %s causes %d configurations", what, len(rings)-1)
	}
}

// Only groups between sites get the wide timeout. Leases rise before it, and both return a minute after the last
// client.
func TestWideTimeout(t *testing.T) {
	for _, trip := range millis(2, 20) {
		synctest.Test(t, func(t *testing.T) {
			x := layout{sizes: []int{1, 1, 1}, trip: trip}.start(t, 1, nil)
			newProgram(t, x.Cluster, x.daemons[0]).hold("job")
			expect := func(when string, wait time.Duration, hasTimeout, hasLease bool) {
				time.Sleep(wait)
				for _, d := range x.daemons {
					timeout := askDetector(d, (*detect.Detector).TokenTimeout)
					pause := askDetector(d, (*detect.Detector).Pause)
					if (timeout > time.Second) != hasTimeout || (pause > time.Second) != hasLease {
						t.Errorf("LIVE-18: at %v, %s, %s has the timeout %v and the pause %v",
							trip, when, d.Name, timeout, pause)
					}
				}
			}
			c, isDistant := x.Dial("b1"), trip > 5*time.Millisecond
			expect("without groups", 5*time.Second, false, false)
			go (&groupMember{Conn: c}).count(t)
			expect("just after a join", 500*time.Millisecond, false, isDistant)
			expect("with groups", 2*time.Second, isDistant, isDistant)
			c.Close()
			expect("without the client", 50*time.Second, isDistant, isDistant)
			expect("a minute later", 15*time.Second, false, false)
		})
	}
}

// LIVE-1 and LIVE-4 between sites.
func TestMergeAtDistance(t *testing.T) {
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 8), 200) {
		synctest.Test(t, func(t *testing.T) {
			trip := millis(10, 40, 100, 300)[seed%4]
			x := layout{sizes: []int{1, 1, 1, 1, 1}, trip: trip}.start(t, seed, nil)
			if seed/4%2 == 0 {
				x.join()
			}
			x.Partition("a1 b1")
			time.Sleep(5 * time.Second)
			began := time.Now()
			x.Heal()
			x.awaitAll()
			if took := time.Since(began); took > 2*time.Second+25*trip {
				t.Errorf("LIVE-1: at a round trip of %v, a merge takes %v", trip, took)
			}
		})
	}
}

// A hung daemon pauses the updates of distant daemons without groups for at most 0.5 s for each daemon.
func TestFailoverAtDistance(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 3, 36) {
		synctest.Test(t, func(t *testing.T) {
			sizes := slices.Repeat([]int{1}, []int{3, 5, 9}[seed%3])
			x := layout{sizes: sizes, trip: 40 * time.Millisecond}.start(t, seed, nil)
			time.Sleep(10 * time.Second)
			updates := newProgram(t, x.Cluster, x.daemons[0]).update(t, "k", new(atomic.Bool))
			time.Sleep(2*time.Second + time.Duration(seed%100)*37*time.Millisecond)
			x.inject(hang, x.daemons[1+seed/3%2])
			time.Sleep(8 * time.Second)
			pause := updates.note()
			t.Logf("%d daemons pause for %v", len(sizes), pause)
			if pause > time.Duration(len(sizes))*500*time.Millisecond {
				t.Errorf("LIVE-19: %d distant daemons pause for %v", len(sizes), pause)
			}
		})
	}
}
