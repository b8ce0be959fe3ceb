// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/detect"
	"evensong/internal/proto/health"
	"evensong/internal/proto/node"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// farthest is the longest round trip that becomes distance.
const farthest = 300 * time.Millisecond

// A lateTrial has one daemon that becomes late, and programs at the others.
type lateTrial struct {
	*Cluster
	t       *testing.T
	late    *daemon
	healthy []*daemon
	holders []*term
	updates *gaps
}

// newLateTrial starts a trial. Seeds 1 to 42 give each shape with each position of the late daemon.
func newLateTrial(t *testing.T, s shape, seed uint64) *lateTrial {
	x := &lateTrial{Cluster: s.start(t, Config{Seed: seed}), t: t}
	at := int(seed/6) % s.members
	x.late = x.daemons[at]
	x.healthy = slices.Delete(slices.Clone(x.daemons), at, at+1)
	for _, d := range x.healthy[:2] {
		x.holders = append(x.holders, newProgram(t, x.Cluster, d).hold(d.Name))
	}
	x.updates = newProgram(t, x.Cluster, x.healthy[0]).update(t, "k", new(atomic.Bool))
	if seed/2%2 == 0 { // roll calls spare the daemon of this client
		x.Dial(x.late.Name)
	}
	time.Sleep(3*time.Second + time.Duration(seed%1200)*7*time.Millisecond)
	return x
}

func (x *lateTrial) isIn(d *daemon) bool {
	return slices.Contains(configurationAt(x.healthy[0]).Members, d.me)
}

// watch lets time pass, in which the healthy daemons must stay together, keep their locks and accept updates.
func (x *lateTrial) watch(length, pause time.Duration) {
	x.t.Helper()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(updateInterval) {
		if slices.ContainsFunc(x.healthy, func(d *daemon) bool { return !x.isIn(d) }) {
			x.t.Fatal("LIVE-16: the healthy daemons have parted")
		}
	}
	if slices.ContainsFunc(x.holders, func(h *term) bool { return h.began.Load() == nil || h.lost.Load() != nil }) {
		x.t.Fatal("LIVE-16: a program at a healthy daemon has lost its lock")
	}
	longest := x.updates.note()
	x.t.Logf("%d daemons, %s is late: the longest pause is %v", len(x.daemons), x.late.Name, longest)
	if longest > pause {
		x.t.Fatalf("LIVE-16: updates have paused for %v", longest)
	}
}

// watchReturn watches the rest of a delay's first minute, and the change in which a distant daemon returns. Only that
// change may take longer than maxPause.
func (x *lateTrial) watchReturn(trip time.Duration) {
	x.watch(health.SteadyTime-6*time.Second, maxPause)
	pause := maxPause
	if trip <= farthest {
		pause = max(pause, 9*trip+updateInterval) // a gap includes the writer's sleep
	}
	x.watch(10*time.Second, pause)
	x.updates.mu.Lock()
	defer x.updates.mu.Unlock()
	x.updates.longest = 0
}

// expect demands that the late daemon is a member, or else that it and the others report it as late.
func (x *lateTrial) expect(when string, isIn bool) {
	x.t.Helper()
	if x.isIn(x.late) != isIn {
		x.t.Fatalf("LIVE-16: %s, the members are %v", when, configurationAt(x.healthy[0]).Members)
	}
	var want []string
	if !isIn {
		want = []string{x.late.Name}
	}
	for _, d := range []*daemon{x.healthy[0], x.late} {
		got := askDetector(d, func(m *detect.Detector) []string { return m.Late(d.clock()) })
		if !slices.Equal(got, want) {
			x.t.Fatalf("LIVE-16: %s, %s reports %v as late", when, d.Name, got)
		}
	}
}

// LIVE-16: one late daemon does not stop the others. The times are round trips.
func TestLateDaemon(t *testing.T) {
	for i, trip := range testlong.Cases(t, 5, millis(20, 66, 100, 200, 300, 700, 2000, 4000)) {
		t.Run(trip.String(), func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 1, 42) {
				synctest.Test(t, func(t *testing.T) {
					seed += 7 * uint64(i)
					x := newLateTrial(t, shapeOf(seed), seed)
					in := trip / 2 * time.Duration(seed/5%3)
					x.inject(delayed(in, trip-in), x.late)
					x.watch(4*time.Second+2*trip, maxPause)
					if trip >= farthest {
						x.expect("during the delay", false)
					}
					rest := span(0, 4*time.Minute)
					if rest > 0 || trip == farthest {
						x.watchReturn(trip)
						x.watch(rest, maxPause)
						x.expect("after a minute", trip <= farthest)
					}
					x.inject(delayed(0, 0), x.late)
					x.watch(maxReturn, maxPause)
					x.expect("after the delay", true)
				})
			}
		})
	}
}

// LIVE-16: a download that fills one daemon's link does not stop the others.
func TestFullLink(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 2, 42) {
		synctest.Test(t, func(t *testing.T) {
			x := newLateTrial(t, shapeOf(seed), seed)
			x.inject(downloading(time.Duration(1+seed%5)*75*time.Millisecond), x.late)
			x.watch(span(10*time.Second, 40*time.Second), maxPause)
		})
	}
}

// LIVE-16: the healthy daemons blame the same daemon, although only one of them finds its path late.
func TestLateOnOnePath(t *testing.T) {
	for seed := range testseed.Of(t, 3, 12) {
		synctest.Test(t, func(t *testing.T) {
			x := newLateTrial(t, shape{members: 3}, 6*seed)
			x.SetDelay(x.late.Name, x.healthy[0].Name, 40*time.Millisecond)
			x.SetDelay(x.late.Name, x.healthy[1].Name, 100*time.Millisecond)
			x.watch(3*time.Second, maxPause)
			x.inject(hang, x.late)
			x.watch(time.Second, maxPause)
			x.inject((*daemon).resume, x.late)
			x.watch(3*time.Second, maxPause)
			x.expect("after a change", false)
		})
	}
}

// LIVE-16: a late daemon returns at once when the others need it, and leaves again when they do not.
func TestLateDaemonIsNeeded(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const trip = 600 * time.Millisecond
	faults := map[string][2]func(*daemon){
		"crash":     {(*daemon).crash, (*daemon).start},
		"hang":      {hang, (*daemon).resume},
		"full disk": {func(d *daemon) { d.FullDisk = true }, nil},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			for seed := range testseed.Of(t, 1, 12) {
				synctest.Test(t, func(t *testing.T) {
					x := newLateTrial(t, shape{3, seed%2 == 0}, 3*seed)
					x.inject(delayed(trip/2, trip/2), x.late)
					x.watch(5*time.Second, maxPause)
					x.inject(fault[0], x.healthy[1])
					time.Sleep(time.Minute)
					pause := x.updates.note()
					t.Log("updates have paused for", pause)
					if pause > maxPause+20*trip {
						t.Fatalf("LIVE-16: updates have paused for %v", pause)
					}
					if fault[1] != nil {
						x.inject(fault[1], x.healthy[1])
						time.Sleep(maxReturn)
						x.expect("beside a healthy majority", false)
					}
				})
			}
		})
	}
}

// slowed tells a daemon that its program slows it.
func slowed(d *daemon) {
	d.node.HandleSlow(d.clock(), &d.fx)
	d.perform()
}

// LIVE-16: a daemon whose program slows it stays out, unless all programs do that.
func TestSlowedDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLateTrial(t, shape{3, true}, 2)
		slow := func(daemons ...*daemon) {
			for range 4 {
				x.inject(slowed, daemons...)
				x.watch(time.Second, maxPause)
			}
		}
		slow(x.late)
		x.expect("beside a busy program", false)
		x.watch(maxReturn, maxPause)
		x.expect("after its work", true)
		slow(x.daemons...)
		x.expect("while all programs are busy", true)
	})
}

// LIVE-16: the bootstrap needs all voters, also one that is too far to stay.
func TestLateVoterBootstraps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		c.Crash("a", "b", "c")
		c.inject(delayed(time.Second, 0), c.daemons[2])
		c.inject(func(d *daemon) {
			d.durable = nil
			d.faults.configure = func(n *node.Config) { n.NewCluster = true }
			d.start()
		}, c.daemons...)
		time.Sleep(30 * time.Second)
		a := c.daemons[0]
		if !askDetector(a, func(*detect.Detector) bool { return a.node.DataStatus().Commits }) {
			t.Error("LIVE-16: the data waits for the late voter")
		}
	})
}

// LIVE-16: timers and leases allow for a late member, until its round trip has grown by a token timeout.
func TestGradualDelay(t *testing.T) {
	t.Run("groups", func(t *testing.T) { delayGradually(t, true, millis(200, 300)) })
	t.Run("data", func(t *testing.T) { delayGradually(t, false, millis(110, 160)) })
}

// delayGradually raises a member's round trip to a limit at which it stays, and then to one at which it leaves.
func delayGradually(t *testing.T, hasGroups bool, limits []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		x := newLateTrial(t, shape{members: 3}, 1)
		if hasGroups {
			go (&groupMember{Conn: x.Dial(x.late.Name)}).count(t)
		}
		var trip time.Duration
		for _, limit := range limits {
			for ; trip <= limit; trip += 10 * time.Millisecond {
				x.inject(delayed(trip/2, trip/2), x.late)
				x.watch(300*time.Millisecond, maxPause)
			}
			x.watch(3*time.Second, maxPause)
			isIn := limit == limits[0]
			x.expect("at "+limit.String(), isIn)
			for _, d := range x.daemons {
				more := askDetector(d, (*detect.Detector).DistancePause)
				if (more > 0) != isIn {
					t.Errorf("LIVE-16: at %v, the timers of %s have grown by %v", limit, d.Name, more)
				}
			}
		}
		if !x.hasLogged("gone: b c  reason: member answers late (a)") {
			t.Error("LIVE-16: the late daemon does not know why it is alone")
		}
	})
}

// LIVE-16: answers that arrive just at the end of a roll call do not part the accusers.
func TestLateAnswerToRollCall(t *testing.T) {
	few := testlong.Size[uint64](t, 2, 12)
	for seed := range testseed.Of(t, few, 300) {
		synctest.Test(t, func(t *testing.T) {
			x := newLateTrial(t, shapeOf(seed/12), 4*seed-1)
			x.inject(delayed(0, 20*time.Millisecond+time.Duration(seed/4%4)*2500*time.Microsecond), x.late)
			x.watch(time.Second, maxPause)
		})
	}
}

// LIVE-16: the start and the end of a random delay stop no other daemon.
func TestLateAtRandom(t *testing.T) {
	few := testlong.Size[uint64](t, 1, 3)
	for seed := range testseed.Of(t, few, 500) {
		synctest.Test(t, func(t *testing.T) {
			x := newLateTrial(t, shapeOf(seed), seed%126)
			r := rand.New(rand.NewPCG(seed, 3))
			trip := time.Duration(20+r.IntN(20)) * time.Millisecond << r.IntN(7)
			in := trip / 2 * time.Duration(r.IntN(3))
			t.Logf("the round trip is %v, and its way in %v", trip, in)
			x.inject(delayed(in, trip-in), x.late)
			x.watch(2*time.Second+2*trip, maxPause)
			x.inject(delayed(0, 0), x.late)
			x.watch(3*time.Second+2*trip, maxPause)
		})
	}
}

// LIVE-16: slow disks do not call a late voter back, because updates commit without it.
func TestSlowDisksBesideLateDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newLateTrial(t, shape{members: 3}, 2)
		x.inject(delayed(time.Second/2, time.Second/2), x.late)
		x.watch(6*time.Second, maxPause)
		x.inject(func(d *daemon) { d.SlowDisk = 900 * time.Millisecond }, x.healthy...)
		time.Sleep(3 * time.Second)
		x.inject(func(d *daemon) { d.SlowDisk = 0 }, x.healthy...)
		x.holders = nil                        // such writes alone can outlast a lease
		x.watch(15*time.Second, 2*time.Second) // an update can wait for two writes
	})
}

// The methods of a cluster do not wait for a daemon that stays out.
func TestChangeBesideLateDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Delay: 10 * time.Millisecond}.Start(t, "a", "b", "c")
		c.SetDelay("a", "c", 500*time.Millisecond)
		time.Sleep(5 * time.Second)
		c.Crash("b")
		c.Restart("b")
		_, err := c.Open("b", "").Counter("n").Add(t.Context(), 1)
		if err != nil {
			t.Error(err)
		}
	})
}
