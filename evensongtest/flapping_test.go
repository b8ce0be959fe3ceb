// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/testing/testseed"
)

// maxReturn is how long after its last stall a daemon is back (LIVE-13).
const maxReturn = 10 * time.Second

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

// besideFlapping lets some daemons stall for 15 s, checks LIVE-13, and returns the longest pause of updates.
func (s *stage) besideFlapping(n int, length, period time.Duration) time.Duration {
	daemons := slices.Clone(s.daemons)
	s.rnd.Shuffle(len(daemons), func(i, j int) { daemons[i], daemons[j] = daemons[j], daemons[i] })
	flapping, sound := daemons[:n], daemons[n]
	holder := newProgram(s.t, s.Cluster, sound).hold("job")
	updates := newProgram(s.t, s.Cluster, sound).update(s.t, "k")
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

func (s *stage) tokenTimeoutAt(d *daemon) (timeout time.Duration) {
	s.locked(func() { timeout, _ = d.node.Pace(d.clock()) })
	return timeout
}

func (s *stage) flappingAt(d *daemon) (names []string) {
	s.locked(func() { names = d.node.Status(d.clock()).Flapping })
	return names
}

// TestFlappingDaemonIsNeeded: a daemon that stays out returns when another one fails.
func TestFlappingDaemonIsNeeded(t *testing.T) {
	for seed := range testseed.Of(t, 4, 40) {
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
			s.locked(func() { []func(*daemon){hang, (*daemon).crash}[seed%2](failing) })
			if pause := s.update(m, 20*ms, 5*time.Second).longest(); pause > maxPause {
				t.Errorf("seed %d: LIVE-13: updates pause for %v, although two daemons run", seed, pause)
			}
		})
	}
}

// TestFlappingVotersAreNeeded: 4 of 9 daemons are a minority, but the data needs one of them: they are 4 of 7 voters.
func TestFlappingVotersAreNeeded(t *testing.T) {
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
