// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// The times of LIVE-13.
const (
	maxReturn      = 10 * time.Second // from the last stall of a daemon
	maxPauseNeeded = 3 * time.Second  // of updates that need a daemon which stays out
)

// TestFlapping lets a minority stall again and again. The others keep their locks and their timers.
func TestFlapping(t *testing.T) {
	for _, row := range []struct {
		flapping, daemons int
		length, period    time.Duration
		maxPause          time.Duration
	}{
		{1, 3, 300 * ms, 400 * ms, maxPause},
		{2, 5, 300 * ms, 400 * ms, maxPause},
		{2, 5, 1000 * ms, 1500 * ms, maxPause},
		{2, 5, 98 * ms, 100 * ms, maxPause},
		{3, 24, 300 * ms, 400 * ms, 3 * time.Second},
		{3, 24, 1000 * ms, 1500 * ms, 3 * time.Second},
	} {
		for name, mode := range rollCalls {
			if row.daemons > 16 && name != "auto" {
				continue
			}
			t.Run(fmt.Sprintf("%d of %d, %v in %v, %s", row.flapping, row.daemons, row.length, row.period, name),
				func(t *testing.T) {
					testlong.Case(t, row.daemons > 3, "a long simulation")
					t.Parallel()
					var worst time.Duration
					for seed := range testseed.Of(t, 1, 20) {
						onStage(t, Config{Seed: seed, rollCall: mode}, row.daemons, func(s *stage) {
							pause := s.besideFlapping(row.flapping, row.length, row.period)
							worst = max(worst, pause)
							if pause > row.maxPause {
								t.Errorf("seed %d: LIVE-13: updates pause for %v", seed, pause)
							}
						})
					}
					t.Logf("updates pause for at most %v", worst)
				})
		}
	}
}

// With this seed, the sound daemons split for a moment. They must not adopt the timers of the starved ones.
func TestFlappingDuringSplit(t *testing.T) {
	testlong.Test(t, "a long simulation")
	onStage(t, Config{Seed: 15, rollCall: rollCalls["auto"]}, 5, func(s *stage) { s.besideFlapping(2, 98*ms, 100*ms) })
}

// With this seed, an idle daemon does not notice its first stalls, and reports them as distance.
func TestFlappingIsNotDistance(t *testing.T) {
	testlong.Test(t, "a long simulation")
	onStage(t, Config{Seed: 18, rollCall: rollCalls["auto"]}, 5, func(s *stage) { s.besideFlapping(2, 98*ms, 100*ms) })
}

// besideFlapping lets some daemons stall for 15 s, checks LIVE-13, and returns the longest pause of updates.
func (s *stage) besideFlapping(n int, length, period time.Duration) time.Duration {
	daemons := slices.Clone(s.daemons)
	s.rnd.Shuffle(len(daemons), func(i, j int) { daemons[i], daemons[j] = daemons[j], daemons[i] })
	flapping, sound := daemons[:n], daemons[n]
	holder := newProgram(s.t, s.Cluster, sound).hold("job")
	updates := newProgram(s.t, s.Cluster, sound).update(s.t, "k", new(atomic.Bool))
	time.Sleep(500 * ms)
	usual := s.tokenTimeoutAt(sound)
	s.flap(length, period, flapping...)
	longest := usual
	for range 100 {
		time.Sleep(100 * ms)
		longest = max(longest, s.tokenTimeoutAt(sound))
	}
	changes := s.changes(sound)
	time.Sleep(5 * time.Second)
	changes = s.changes(sound) - changes
	pause := updates.note()
	s.calm()
	time.Sleep(maxReturn)

	fail := func(format string, args ...any) {
		s.t.Errorf("seed %d: LIVE-13: %s", s.seed, fmt.Sprintf(format, args...))
	}
	if holder.began.Load() == nil || holder.lost.Load() != nil {
		fail("a program at a sound daemon has lost its lock")
	}
	if longest != usual {
		fail("the token timeout of a sound daemon has grown from %v to %v", usual, longest)
	}
	if changes > 0 && length > 100*ms { // shorter stalls need not end a ring
		fail("the sound daemons still change their ring after 10 s, %d times", changes)
	}
	if s.members(sound) != len(daemons) {
		fail("only %d daemons are connected when all are steady", s.members(sound))
	}
	return pause
}

// TestRecoveredDaemonSetsNoPace: a daemon has slowed down, and is sound again before its ring has been calm for long.
func TestRecoveredDaemonSetsNoPace(t *testing.T) {
	onStage(t, Config{Seed: 1}, 5, func(s *stage) {
		sound := s.daemons[0]
		usual := s.tokenTimeoutAt(sound)
		s.stall(s.daemons[1], 0, 600*ms)
		s.stall(s.daemons[1], time.Second, 600*ms)
		s.locked(func() { s.after(3*time.Second, s.daemons[4].crash) })
		for range 70 {
			time.Sleep(100 * ms)
			got := s.tokenTimeoutAt(sound)
			if got != usual {
				t.Fatalf("LIVE-13: the token timeout of a sound daemon has grown from %v to %v", usual, got)
			}
		}
	})
}

func (s *stage) tokenTimeoutAt(d *daemon) (timeout time.Duration) {
	s.locked(func() { timeout, _ = d.node.Pace(d.clock()) })
	return timeout
}

func (s *stage) flappingAt(d *daemon) (names []string) {
	s.locked(func() { names = d.node.Status(d.clock()).Flapping })
	return names
}

// TestFlappingDaemonIsNeeded: a daemon that stays out returns when another one fails, or cannot vote.
func TestFlappingDaemonIsNeeded(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, row := range map[string]struct {
		fail     func(*daemon)
		maxPause time.Duration
	}{
		"hung":      {hang, maxPause},
		"crashed":   {(*daemon).crash, maxPause},
		"full disk": {func(d *daemon) { d.faults.fullDisk = true }, maxPauseNeeded},
		"empty disk": {func(d *daemon) {
			d.crash()
			d.durable = nil
			d.snapshot = nil
			d.faults.replaced++
			d.start()
		}, maxPauseNeeded},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range testseed.Of(t, 2, 40) {
				onStage(t, Config{Seed: seed}, 3, func(s *stage) {
					flapping, sound, failing := s.daemons[seed%3], s.daemons[(seed+1)%3], s.daemons[(seed+2)%3]
					m := s.numbers(sound)
					s.flap(400*ms, time.Second, flapping)
					s.update(m, 20*ms, 6*time.Second)
					for _, d := range []*daemon{sound, flapping} {
						if got := s.flappingAt(d); !slices.Equal(got, []string{flapping.name}) {
							t.Errorf("seed %d: LIVE-13: %s says that %q flap", seed, d.name, got)
						}
					}
					s.locked(func() { row.fail(failing) })
					if pause := s.update(m, 50*ms, 8*time.Second).longest(); pause > row.maxPause {
						t.Errorf("seed %d: LIVE-13: updates pause for %v, although two daemons can vote", seed, pause)
					}
				})
			}
		})
	}
}

// Updates need the vote of a lossy daemon that stays out. It returns, and stays in the ring until they commit.
func TestLossyDaemonVotes(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const seeds = 7
	var pauses []time.Duration
	for seed := range uint64(seeds) {
		onStage(t, Config{Seed: seed + 1}, 3, func(s *stage) {
			m := s.numbers(s.daemons[(seed+1)%3])
			s.locked(func() { lossy(0.45, true, false)(s.daemons[seed%3]) })
			s.update(m, 50*ms, 6*time.Second)
			s.locked(func() { s.daemons[(seed+2)%3].faults.fullDisk = true })
			pauses = append(pauses, s.update(m, 50*ms, 10*time.Second).longest())
		})
	}
	slices.Sort(pauses)
	if pauses[seeds/2] > maxPauseNeeded {
		t.Errorf("LOSSY: the longest pauses are %v, want a median of at most %v", pauses, maxPauseNeeded)
	}
}

// TestShortStallsAreNoFailures: stalls that end no ring keep no daemon out, whatever else changes the ring.
func TestShortStallsAreNoFailures(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 4, 20) { // with seed 4, the stalls meet the timeouts of the crashes
		for name, mode := range rollCalls {
			onStage(t, Config{Seed: seed + 6, rollCall: mode}, 5, func(s *stage) {
				sound, stalling, restarting := s.daemons[0], s.daemons[1], s.daemons[4]
				m := s.numbers(sound)
				s.flap(90*ms, 500*ms, stalling)
				for range 3 {
					s.locked(restarting.crash)
					s.update(m, 10*ms, time.Second)
					s.locked(restarting.start)
					s.update(m, 10*ms, time.Second)
					if got := s.flappingAt(sound); got != nil {
						t.Fatalf("%s, seed %d: LIVE-13: %q stay out", name, seed, got)
					}
				}
			})
		}
	}
}

// TestStallsBeforeMergesAreNoFailures: a change without a timeout follows each short stall.
func TestStallsBeforeMergesAreNoFailures(t *testing.T) {
	onStage(t, Config{Seed: 1, rollCall: rollCalls["off"]}, 5, func(s *stage) {
		sound, restarting := s.daemons[0], s.daemons[4]
		m := s.numbers(sound)
		for range 5 {
			s.locked(restarting.crash)
			s.update(m, 10*ms, time.Second)
			s.stall(s.daemons[1], 0, 200*ms)
			time.Sleep(200 * ms)
			s.locked(restarting.start)
			s.update(m, 10*ms, 500*ms)
			got := s.flappingAt(sound)
			if got != nil {
				t.Fatalf("LIVE-13: %q stay out", got)
			}
		}
	})
}

// TestCommonPausesKeepNoDaemonOut: all daemons pause together, as on one hypervisor.
func TestCommonPausesKeepNoDaemonOut(t *testing.T) {
	for seed := range testseed.Of(t, 2, 20) {
		onStage(t, Config{Seed: seed}, 3+2*int(seed%2), func(s *stage) {
			for range 5 {
				for _, d := range s.daemons {
					s.stall(d, 0, 400*ms)
				}
				time.Sleep(3 * time.Second)
			}
			s.locked(func() {
				for _, c := range s.daemons[0].node.ChangesAfter(0) {
					if len(c.Gone) > 0 {
						t.Errorf("seed %d: LIVE-13: a pause of all daemons splits them: %v", seed, c.Causes)
					}
				}
			})
		})
	}
}

// TestQuickVerdictsAreBounded: a daemon stays out if roll calls exclude it several times a second. It returns for a
// program that uses groups.
func TestQuickVerdictsAreBounded(t *testing.T) {
	for seed := range testseed.Of(t, 1, 20) {
		onStage(t, Config{Seed: seed}, 3, func(s *stage) {
			stalling := s.daemons[seed%3]
			sound := s.other(stalling)
			m := s.numbers(sound)
			before := s.changes(sound)
			s.flap(50*ms, 150*ms, stalling)
			s.update(m, 10*ms, 12*time.Second)
			if n := s.changes(sound) - before; n > 24 {
				t.Errorf("seed %d: LIVE-13: %d changes in 12 s", seed, n)
			}
			s.join(s.Dial(stalling.name))
			s.update(m, 10*ms, time.Second)
			if n := s.members(sound); n != 3 {
				t.Errorf("seed %d: LIVE-14: a group member is kept out; %d daemons are connected", seed, n)
			}
		})
	}
}

// TestFlappingVotersAreNeeded: 4 of 9 daemons are a minority, but the data needs one of them: they are 4 of 7 voters.
func TestFlappingVotersAreNeeded(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 1, 10) {
		onStage(t, Config{Seed: seed}, 9, func(s *stage) {
			m := s.numbers(s.daemons[8])
			s.flap(400*ms, 3*time.Second, s.daemons[:4]...)
			if pause := s.update(m, 50*ms, 20*time.Second).longest(); pause > 5*time.Second {
				t.Errorf("seed %d: LIVE-13: updates pause for %v", seed, pause)
			}
		})
	}
}
