// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"os"
	"slices"
	"strings"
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

// A shape is the size of a cluster, and the source of its configuration.
type shape struct {
	members    int
	isEmbedded bool // otherwise the daemons have a file, with addresses in different networks
}

// shapeOf returns one of six shapes. Consecutive numbers give all of them.
func shapeOf(n uint64) shape { return shape{3 + 2*int(n%3), n%2 == 0} }

func (s shape) start(t *testing.T, cfg Config) *Cluster {
	cfg.tune = new(func(n *node.Config) {
		n.Membership.Wide = !s.isEmbedded
		if s.isEmbedded {
			n.Listed = nil
			n.Membership.Placed = false
		}
	})
	return cfg.Start(t, strings.Fields("a b c d e f g")[:s.members]...)
}

// askDetector returns a result of a daemon's failure detector.
func askDetector[T any](d *daemon, ask func(*detect.Detector) T) T {
	d.Net.Lock()
	defer d.Net.Unlock()
	return ask(d.node.Order().Detector())
}

func configurationAt(d *daemon) evs.Configuration {
	return askDetector(d, func(*detect.Detector) evs.Configuration { return *d.node.Configuration() })
}

// inject begins a fault at some daemons.
func (c *Cluster) inject(begin func(*daemon), daemons ...*daemon) {
	c.net.Lock()
	defer c.net.Unlock()
	for _, d := range daemons {
		c.net.History.Add("", "a fault begins or ends at "+d.Name)
		begin(d)
	}
}

// hasLogged reports whether a recent line of the history contains a text.
func (c *Cluster) hasLogged(text string) bool {
	c.net.Lock()
	defer c.net.Unlock()
	return slices.ContainsFunc(c.net.History.Lines, func(l network.Line) bool { return strings.Contains(l.Text, text) })
}

// span returns the long time if EVENSONG_SEEDS chooses the seeds, and otherwise the short one.
func span(short, long time.Duration) time.Duration {
	if os.Getenv("EVENSONG_SEEDS") != "" {
		return long
	}
	return short
}

// LIVE-17: without settings, daemons form one ring at any distance, and keep it.
func TestDistantRing(t *testing.T) {
	for i, trip := range millis(0, 2, 20, 50, 100, 300) {
		t.Run(trip.String(), func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 1, 6) {
				synctest.Test(t, func(t *testing.T) {
					began := time.Now()
					s := shapeOf(seed + uint64(i) + 2)
					c := s.start(t, Config{Seed: seed, Delay: trip / 2})
					took := time.Since(began)
					t.Logf("%+v: one ring after %v", s, took)
					if took > 3*time.Second+60*trip {
						t.Errorf("LIVE-17: %+v: the ring has formed after %v", s, took)
					}
					first := configurationAt(c.daemons[0]).ID
					c.inject(lossy(0.001, true, false), c.daemons...)
					c.inject(jittery(trip/20), c.daemons...)
					var calm atomic.Bool
					calm.Store(true)
					newProgram(t, c, c.daemons[1]).update(t, "k", &calm)
					time.Sleep(span(10*time.Second, 10*time.Minute))
					if configurationAt(c.daemons[0]).ID != first {
						t.Errorf("LIVE-17: %+v: the ring has changed", s)
					}
				})
			}
		})
	}
}

// LIVE-17: near zones have the timers of a local network, whatever their addresses are.
func TestNearZones(t *testing.T) {
	testlong.Test(t, "a long simulation")
	failover := func(t *testing.T, c *Cluster) (pause, lease time.Duration) {
		updates := newProgram(t, c, c.daemons[0]).update(t, "k", new(atomic.Bool))
		dead := newSuccession(t, c, "dead", c.daemons[0], c.daemons[0])
		time.Sleep(3 * time.Second)
		c.Pause("b")
		failed := time.Now()
		dead.holder.crash()
		time.Sleep(5 * time.Second)
		return updates.note(), dead.took(t, failed)
	}
	for seed := range testseed.Of(t, 1, 6) {
		synctest.Test(t, func(t *testing.T) {
			s := shapeOf(seed)
			cfg := Config{Seed: seed, Delay: time.Millisecond}
			pause, lease := failover(t, s.start(t, cfg))
			cfg.tune = new(func(n *node.Config) { n.Membership.Local = true })
			localPause, _ := failover(t, cfg.Start(t, strings.Fields("a b c d e f g")[:s.members]...))
			text := fmt.Sprintf("%+v: updates pause for %v, and %v with the LAN profile; a lock passes on after %v",
				s, pause, localPause, lease)
			t.Log(text)
			if pause > localPause+updateInterval || lease > maxQuiet {
				t.Error("LIVE-17:", text)
			}
		})
	}
}

// LIVE-17: the timers rise at once, fall slowly, and do not allow for a daemon that has left.
func TestTimersFollowDistance(t *testing.T) {
	const local = 250 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		expect := func(when string, isLocal bool) {
			got := askDetector(c.daemons[0], (*detect.Detector).TokenTimeout)
			if got < local || (got == local) != isLocal {
				t.Errorf("LIVE-17: %s, the token timeout is %v", when, got)
			}
		}
		far := delayed(25*time.Millisecond, 25*time.Millisecond)
		c.inject(far, c.daemons[2])
		time.Sleep(2 * time.Second)
		expect("beside a distant daemon", false)
		c.inject(delayed(0, 0), c.daemons[2])
		time.Sleep(4 * time.Second)
		expect("soon after the delay", false)
		time.Sleep(15 * time.Second)
		expect("long after the delay", true)
		c.inject(far, c.daemons[2])
		time.Sleep(2 * time.Second)
		c.Crash("c")
		time.Sleep(time.Second)
		expect("without the distant daemon", true)
	})
}

// LIVE-17: timers that an operator has chosen stay, and the log says if they are too short. The advised timeout works.
func TestChosenTimersStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 50 * time.Millisecond
		const warning = "remove TokenTimeout, TimerProfile"
		names := []string{"a", "b", "c"}
		c := Config{tune: new(func(n *node.Config) { n.Membership.Local = true })}.Start(t, names...)
		c.inject(delayed(delay, delay), c.daemons[2])
		time.Sleep(25 * time.Second)
		need := askDetector(c.daemons[0], func(m *detect.Detector) time.Duration {
			need, _ := m.TimersTooShort()
			return need
		})
		timeout := askDetector(c.daemons[2], (*detect.Detector).TokenTimeout)
		if timeout != 250*time.Millisecond || need == 0 || !c.hasLogged(warning) {
			t.Fatalf("LIVE-17: the token timeout is %v, and the daemon advises %v", timeout, need)
		}
		c = Config{Delay: delay}.start(t, need, names)
		time.Sleep(25 * time.Second)
		if c.hasLogged(warning) {
			t.Errorf("LIVE-17: the advised token timeout of %v is too short", need)
		}
	})
}
