// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// The times of LIVE-13, which a run may miss: see maxMissRate.
const (
	maxReturn      = 10 * time.Second // from the last stall of a daemon
	maxPauseNeeded = 3 * time.Second  // of updates that need a daemon which stays out
)

// maxLateReturn bounds the return of a steady daemon for every seed.
const maxLateReturn = time.Minute

// A flappingRow is a trial of LIVE-13. Both a test and the scoreboard run it.
type flappingRow struct {
	name    string
	cfg     Config // without its seed
	daemons int
	play    func(s *stage)
}

func (r flappingRow) run(t *testing.T, seed uint64) (misses []string) {
	r.cfg.Seed = seed
	onStage(t, r.cfg, r.daemons, func(s *stage) {
		r.play(s)
		misses = s.misses
	})
	return misses
}

func (r flappingRow) judgeRate(t *testing.T, few, all uint64) {
	t.Parallel()
	ratedTrial(r.run).judgeRate(t, few, all)
}

// miss records a time of LIVE-13 that this run has missed.
func (s *stage) miss(format string, args ...any) {
	s.misses = append(s.misses, "LIVE-13: "+fmt.Sprintf(format, args...))
}

// flappingRows returns all rows, sorted by name.
func flappingRows() []flappingRow {
	rows := slices.Concat(minorityRows(), neededRows(), shortStallRows())
	rows = append(rows, recoveredRow, mergesRow, verdictsRow, neededVotersRow)
	slices.SortFunc(rows, func(a, b flappingRow) int { return cmp.Compare(a.name, b.name) })
	return rows
}

// TestFlapping lets a minority stall again and again. The others keep their locks, and usually their timers.
func TestFlapping(t *testing.T) {
	for _, row := range minorityRows() {
		t.Run(row.name, func(t *testing.T) {
			testlong.Case(t, row.daemons > 3, "a long simulation")
			row.judgeRate(t, 1, 20)
		})
	}
}

func minorityRows() (rows []flappingRow) {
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
			name := fmt.Sprintf("%d of %d, %v in %v, %s", row.flapping, row.daemons, row.length, row.period, name)
			rows = append(rows, flappingRow{name, Config{rollCall: mode}, row.daemons, func(s *stage) {
				s.besideFlapping(row.flapping, row.length, row.period, row.maxPause)
			}})
		}
	}
	return rows
}

// besideFlapping lets some daemons stall for 15 s, and checks LIVE-13.
func (s *stage) besideFlapping(n int, length, period, maxPause time.Duration) {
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

	if pause > maxPause {
		s.miss("updates pause for %v", pause)
	}
	if longest != usual {
		s.miss("the token timeout of a sound daemon has grown from %v to %v", usual, longest)
	}
	if changes > 0 && length > 100*ms { // shorter stalls need not end a ring
		s.miss("the sound daemons still change their ring after 10 s, %d times", changes)
	}
	if s.members(sound) != len(daemons) {
		s.miss("only %d daemons are connected when all are steady", s.members(sound))
		time.Sleep(maxLateReturn - maxReturn)
	}
	if s.members(sound) != len(daemons) {
		s.t.Errorf("seed %d: LIVE-13: a steady daemon has not returned within %v", s.seed, maxLateReturn)
	}
	if holder.began.Load() == nil || holder.lost.Load() != nil {
		s.t.Errorf("seed %d: LIVE-13: a program at a sound daemon has lost its lock", s.seed)
	}
}

// TestRecoveredDaemonSetsNoPace: a daemon has slowed down, and is sound again before its ring has been calm for long.
func TestRecoveredDaemonSetsNoPace(t *testing.T) {
	recoveredRow.judgeRate(t, 1, 20)
}

var recoveredRow = flappingRow{"recovered", Config{}, 5, func(s *stage) {
	sound := s.daemons[0]
	usual := s.tokenTimeoutAt(sound)
	s.stall(s.daemons[1], 0, 600*ms)
	s.stall(s.daemons[1], time.Second, 600*ms)
	s.locked(func() { s.net.After(3*time.Second, s.daemons[4].crash) })
	for range 70 {
		time.Sleep(100 * ms)
		got := s.tokenTimeoutAt(sound)
		if got != usual {
			s.miss("the token timeout of a sound daemon has grown from %v to %v", usual, got)
			return
		}
	}
}}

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
	for _, row := range neededRows() {
		t.Run(row.name, func(t *testing.T) { row.judgeRate(t, 2, 40) })
	}
}

func neededRows() (rows []flappingRow) {
	for name, row := range map[string]struct {
		fail     func(*daemon)
		maxPause time.Duration
	}{
		"hung":      {hang, maxPause},
		"crashed":   {(*daemon).crash, maxPause},
		"full disk": {func(d *daemon) { d.FullDisk = true }, maxPauseNeeded},
		"empty disk": {func(d *daemon) {
			d.crash()
			d.durable = nil
			d.snapshot = nil
			d.faults.replaced++
			d.start()
		}, maxPauseNeeded},
	} {
		rows = append(rows, flappingRow{"needed, " + name, Config{}, 3, func(s *stage) {
			flapping := s.daemons[s.seed%3]
			sound, failing := s.daemons[(s.seed+1)%3], s.daemons[(s.seed+2)%3]
			m := s.numbers(sound)
			s.flap(400*ms, time.Second, flapping)
			s.update(m, 20*ms, 6*time.Second)
			for _, d := range []*daemon{sound, flapping} {
				got := s.flappingAt(d)
				if !slices.Equal(got, []string{flapping.Name}) {
					s.miss("%s says that %q flap", d.Name, got)
				}
			}
			s.locked(func() { row.fail(failing) })
			pause := s.update(m, 50*ms, 8*time.Second).longest()
			if pause > row.maxPause {
				s.miss("updates pause for %v, although two daemons can vote", pause)
			}
		}})
	}
	return rows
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
			s.locked(func() { s.daemons[(seed+2)%3].FullDisk = true })
			pauses = append(pauses, s.update(m, 50*ms, 10*time.Second).longest())
		})
	}
	slices.Sort(pauses)
	if pauses[seeds/2] > maxPauseNeeded {
		t.Errorf("LOSSY: the longest pauses are %v, want a median of at most %v", pauses, maxPauseNeeded)
	}
}

// TestShortStallsAreNoFailures: stalls that end no ring rarely keep a daemon out, whatever else changes the ring.
func TestShortStallsAreNoFailures(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, row := range shortStallRows() {
		t.Run(row.name, func(t *testing.T) { row.judgeRate(t, 4, 20) })
	}
}

func shortStallRows() (rows []flappingRow) {
	for name, mode := range rollCalls {
		rows = append(rows, flappingRow{"short stalls, " + name, Config{rollCall: mode}, 5, func(s *stage) {
			sound, restarting := s.daemons[0], s.daemons[4]
			m := s.numbers(sound)
			s.flap(90*ms, 500*ms, s.daemons[1])
			for range 3 {
				s.locked(restarting.crash)
				s.update(m, 10*ms, time.Second)
				s.locked(restarting.start)
				s.update(m, 10*ms, time.Second)
				got := s.flappingAt(sound)
				if got != nil {
					s.miss("%q stay out", got)
					return
				}
			}
		}})
	}
	return rows
}

// TestStallsBeforeMergesAreNoFailures: a change without a timeout follows each short stall.
func TestStallsBeforeMergesAreNoFailures(t *testing.T) {
	testlong.Test(t, "a long simulation")
	mergesRow.judgeRate(t, 1, 20)
}

var mergesRow = flappingRow{"stalls before merges", Config{rollCall: rollCalls["off"]}, 5, func(s *stage) {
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
			s.miss("%q stay out", got)
			return
		}
	}
}}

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
	testlong.Test(t, "a long simulation")
	verdictsRow.judgeRate(t, 1, 20)
}

var verdictsRow = flappingRow{"quick verdicts", Config{}, 3, func(s *stage) {
	stalling := s.daemons[s.seed%3]
	sound := s.other(stalling)
	m := s.numbers(sound)
	before := s.changes(sound)
	s.flap(50*ms, 150*ms, stalling)
	s.update(m, 10*ms, 12*time.Second)
	changes := s.changes(sound) - before
	if changes > 24 {
		s.t.Errorf("seed %d: LIVE-13: %d changes in 12 s", s.seed, changes)
	}
	s.join(s.Dial(stalling.Name))
	s.update(m, 10*ms, time.Second)
	if s.members(sound) != 3 {
		s.miss("the daemon of a group member has not returned within 1 s")
		s.update(m, 10*ms, maxReturn)
	}
	if s.members(sound) != 3 {
		s.t.Errorf("seed %d: LIVE-14: a group member is kept out", s.seed)
	}
}}

// TestFlappingVotersAreNeeded: 4 of 9 daemons are a minority, but the data needs one of them: they are 4 of 7 voters.
func TestFlappingVotersAreNeeded(t *testing.T) {
	testlong.Test(t, "a long simulation")
	neededVotersRow.judgeRate(t, 1, 10)
}

var neededVotersRow = flappingRow{"needed, 4 of 7 voters", Config{}, 9, func(s *stage) {
	m := s.numbers(s.daemons[8])
	s.flap(400*ms, 3*time.Second, s.daemons[:4]...)
	pause := s.update(m, 50*ms, 20*time.Second).longest()
	if pause > 5*time.Second {
		s.miss("updates pause for %v", pause)
	}
}}
