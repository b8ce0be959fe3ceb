// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/node"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// These tests have a late daemon among others that are distant, busy, or configured differently.

// LIVE-16: when a delay ends, no daemon takes the farthest healthy one for the late one.
func TestLateBesideDistant(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 3, 12) {
		synctest.Test(t, func(t *testing.T) {
			x := newLateTrial(t, shape{3, true}, seed)
			x.Dial(x.healthy[1].Name)
			x.inject(delayed(20*time.Millisecond, 20*time.Millisecond), x.healthy[1])
			x.watch(2*time.Second, maxPause)
			x.inject(delayed(250*time.Millisecond, 250*time.Millisecond), x.late)
			x.watch(6*time.Second, maxPause)
			x.inject(delayed(0, 0), x.late)
			x.watch(maxReturn, maxPause)
			x.expect("after the delay", true)
		})
	}
}

// LIVE-16: a daemon is not late while the timers of a distant ring tolerate its delay.
func TestLateOnlyBeyondTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := shape{7, true}.start(t, Config{Delay: 50 * time.Millisecond})
		c.inject(delayed(250*time.Millisecond, 0), c.daemons[1])
		time.Sleep(3 * time.Second)
		c.inject((*daemon).crash, c.daemons[4])
		time.Sleep(10 * time.Second)
		if members := configurationAt(c.daemons[0]).Members; len(members) != 6 {
			t.Errorf("LIVE-16: the members are %v", members)
		}
	})
}

// LIVE-16: a daemon with chosen timers does not pass the round trip of a late one on to the others.
func TestLateBesideChosenTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{tune: new(func(n *node.Config) { n.Membership.Local = n.Me.Name == "b" })}.Start(t, "a", "b", "c")
		time.Sleep(time.Second)
		c.inject(delayed(time.Second, 0), c.daemons[2])
		time.Sleep(5 * time.Second)
		if more := askDetector(c.daemons[0], (*detect.Detector).DistancePause); more != 0 {
			t.Errorf("LIVE-16: the timers have grown by %v", more)
		}
	})
}

// LIVE-17: the timers also follow the distance while all programs are busy.
func TestBusyDaemonsFollowDistance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		time.Sleep(time.Second)
		c.inject(slowed, c.daemons...)
		c.inject(delayed(50*time.Millisecond, 0), c.daemons...)
		for range 6 {
			time.Sleep(time.Second)
			c.inject(slowed, c.daemons...)
		}
		if askDetector(c.daemons[0], (*detect.Detector).DistancePause) == 0 {
			t.Error("LIVE-17: the timers are those of a local network")
		}
	})
}

// LIVE-17: a distant daemon that cannot join lengthens the leases only for a moment.
func TestDistantOutsider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		c.Crash("c")
		c.inject(delayed(200*time.Millisecond, 0), c.daemons[2])
		c.inject(apart(true, true), c.daemons[2])
		c.inject((*daemon).start, c.daemons[2])
		time.Sleep(10 * time.Second)
		if more := askDetector(c.daemons[1], (*detect.Detector).DistancePause); more != 0 {
			t.Errorf("LIVE-17: the expected pause has grown by %v", more)
		}
	})
}
