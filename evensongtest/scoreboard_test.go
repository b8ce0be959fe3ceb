// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/sim/network"
)

// The scoreboard judges the timing of the packages membership and health, which no single seed can. Each row is a
// fault, and each trial has a seed of its own. It runs in virtual time, and takes about 13 s of CPU time for each seed:
//
//	EVENSONG_SCOREBOARD=300 go test -timeout 1h -run 'TestScoreboard$' -v ./evensongtest
//
// Its table has these columns:
//
//   - missed: the share of runs that miss a time that docs/replicated.md or docs/questions.md promises.
//   - pause p99, longest: the 99th percentile and the maximum of each run's longest pause of updates.
//   - no majority: the mean time in which no daemon accepts updates.
//   - sound out, faulty out: the mean time for which a running daemon is outside the majority's ring, without its fault
//     and during it; both ends of a cut link have the fault.
//   - views: the mean number of views in a group with a member at each daemon.
//   - messages: the mean number of messages that the members of that group miss, in sum.
//
// A row is worse if a figure rises by 20 %, and does so again with fresh seeds, such as EVENSONG_SCOREBOARD=301-600.
// One seed that breaks a safety rule is still a bug.
//
// A further table has the share of runs that miss a bound of LIVE-13. It fails if a share is significantly above the
// promised 5 %, and takes about 16 s of CPU time for each seed:
//
//	EVENSONG_SCOREBOARD=100 go test -timeout 1h -run TestScoreboardOfFlapping -v ./evensongtest
//
// TestFlapping and its neighbors run the same rows. After a missed bound, they try the next seeds, and fail only if
// misses are frequent: see rates_test.go. A lost lock fails TestFlapping at once.

// A row has a fault of a minority, or of all daemons.
type row struct {
	minorityFault
	ofAll bool
}

// hits reports whether d has the present fault of a faulty daemon. Both ends of a cut link have it.
func (r *row) hits(faulty, d *daemon) bool {
	isOtherEnd := strings.HasSuffix(r.name, "one peer") && d == peerOf(faulty)
	return !faulty.faults.over && (d == faulty || isOtherEnd)
}

// stalling lets a daemon stall in each period, give or take a tenth of the time between two stalls.
func stalling(length, period time.Duration) func(*daemon) {
	var again func(d *daemon)
	again = func(d *daemon) {
		if d.faults.over {
			return
		}
		hang(d)
		d.Net.After(length, d.resume)
		runs := period - length
		d.Net.After(length+runs*9/10+time.Duration(d.Net.Rand.Int64N(int64(runs/5))), func() { again(d) })
	}
	return func(d *daemon) { d.Net.After(time.Duration(d.Net.Rand.Int64N(int64(period))), func() { again(d) }) }
}

func scoreboardRows() (rows []row) {
	for _, f := range minorityFaults {
		rows = append(rows, row{f, false})
	}
	add := func(name string, ofAll bool, begin func(*daemon)) {
		rows = append(rows, row{minorityFault{name: name, begin: begin}, ofAll})
	}
	for _, x := range [][2]time.Duration{{50, 150}, {50, 500}, {300, 400}, {400, 3000}} {
		name := fmt.Sprintf("stalls for %d of %d ms", x[0], x[1])
		add(name, false, stalling(x[0]*time.Millisecond, x[1]*time.Millisecond))
	}
	starved := stalling(98*time.Millisecond, 100*time.Millisecond)
	add("starved", false, starved)
	add("all are starved", true, starved)
	for _, percent := range []float64{10, 20, 30} {
		add(fmt.Sprintf("all lose %v %%", percent), true, lossy(percent/100, true, false))
	}
	return append(rows, delayRows()...)
}

// score is the result of one trial on the scoreboard.
type score struct {
	outcome
	noMajority time.Duration // no ring had a majority
	soundOut   time.Duration // the longest time for which a daemon without a fault was outside the majority's ring
	faultyOut  time.Duration // the same for a running daemon during its fault
	views      int           // of a group with a member at each daemon; -1: the trial has no group
	messages   int64         // that the members of that group have missed
}

const (
	// sampleTime is the time between two samples of the rings. It divides no period of a fault. Otherwise the samples
	// would meet each short run of a starved daemon, or none.
	sampleTime = 11 * time.Millisecond
	// busyTime is how long programs send many updates after a fault has begun. Updates are most of a trial's cost.
	busyTime = 3 * time.Second
	// messageInterval is the time between two messages to the group.
	messageInterval = 200 * time.Millisecond
)

// timeOutside is how long a running daemon was outside the majority's ring, during its fault and without one.
type timeOutside struct{ faulty, sound time.Duration }

// sample adds up the times outside a majority, until the cluster stops. The caller holds the mutex.
func (x *trial) sample(r *row, got *score, out map[*daemon]*timeOutside) {
	isIn := func(d *daemon) bool {
		return d.node != nil && !d.Paused && d.node.Replica().State() == replica.StateStarted
	}
	x.net.After(sampleTime, func() { x.sample(r, got, out) })
	if !slices.ContainsFunc(x.daemons, isIn) {
		got.noMajority += sampleTime
		return
	}
	for _, d := range x.daemons {
		switch {
		case d.node == nil || d.Paused || isIn(d):
		case slices.ContainsFunc(x.faulty, func(f *daemon) bool { return r.hits(f, d) }):
			out[d].faulty += sampleTime
			got.faultyOut = max(got.faultyOut, out[d].faulty)
		default:
			out[d].sound += sampleTime
			got.soundOut = max(got.soundOut, out[d].sound)
		}
	}
}

// repair ends all faults, and waits until the daemons are together.
func (x *trial) repair() {
	x.net.Lock()
	for _, d := range x.daemons {
		d.faults, d.Faults = faults{over: true}, network.Faults{}
		d.Part = 0
	}
	x.net.Unlock()
	time.Sleep(time.Second) // a fault that repeats ends its last turn
	x.change("repair", []string{x.faulty[0].Name, x.faulty[len(x.faulty)-1].Name}, func(d *daemon) {
		if d.node == nil {
			d.start()
		}
		if d.Paused {
			d.resume()
		}
	})
	x.awaitAll()
}

// play runs one trial. Half of the trials have a group, because roll calls spare the daemons of its members.
func play(t *testing.T, r row, seed uint64) (got score) {
	synctest.Test(t, func(t *testing.T) {
		x := newTrial(t, r.minorityFault, seed, 3+2*int(seed%2), true)
		if r.ofAll {
			x.faulty = x.daemons
		}
		var members []*groupMember
		stop := func() int64 { return 0 }
		if seed/2%2 == 0 {
			members = x.joinGroup(t, 10*time.Millisecond)
			stop = members[x.sound.Index].sendEvery(t, messageInterval)
		}
		out := map[*daemon]*timeOutside{}
		for _, d := range x.daemons {
			out[d] = new(timeOutside)
		}
		x.net.Lock()
		x.sample(&r, &got, out)
		x.calm.Store(false)
		x.net.After(busyTime, func() { x.calm.Store(true) })
		x.net.Unlock()
		result := x.run()
		sent := stop()
		x.repair()
		x.net.Lock()
		defer x.net.Unlock()
		got.outcome = result
		got.views = -1
		if members != nil {
			got.views = int(members[x.sound.Index].views.Load())
			got.messages = missedBy(members, sent)
		}
	})
	return got
}

const scoreboardHead = "fault                        missed  pause p99  longest  " +
	"no majority  sound out  faulty out  views  messages"

// summarize returns the line of a row. All columns after the pauses are means.
func summarize(name string, scores []score) string {
	var missed, groups, views, messages float64
	var noMajority, soundOut, faultyOut time.Duration
	var pauses []time.Duration
	for _, s := range scores {
		missed += float64(min(len(s.misses), 1))
		pauses = append(pauses, s.pause)
		noMajority += s.noMajority
		soundOut += s.soundOut
		faultyOut += s.faultyOut
		if s.views >= 0 {
			groups++
			views += float64(s.views)
			messages += float64(s.messages)
		}
	}
	slices.Sort(pauses)
	n := float64(len(scores))
	p99 := pauses[(len(pauses)*99+99)/100-1]
	return fmt.Sprintf("%-27s %5.1f %% %8.2f s %6.2f s %10.2f s %8.2f s %9.2f s %6.1f %9.1f",
		name, 100*missed/n, p99.Seconds(), pauses[len(pauses)-1].Seconds(),
		noMajority.Seconds()/n, soundOut.Seconds()/n, faultyOut.Seconds()/n, views/max(groups, 1),
		messages/max(groups, 1))
}

// scoreboardSeeds returns the seeds that EVENSONG_SCOREBOARD names: a number of them, or a range such as 301-600.
func scoreboardSeeds(t *testing.T) (first, last uint64) {
	text := os.Getenv("EVENSONG_SCOREBOARD")
	if text == "" {
		t.Skip("EVENSONG_SCOREBOARD is not set")
	}
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		from, to = "1", from
	}
	first, _ = strconv.ParseUint(from, 10, 32)
	last, _ = strconv.ParseUint(to, 10, 32)
	if first == 0 || last < first {
		t.Fatalf("EVENSONG_SCOREBOARD=%s: use a number of seeds, or a range such as 301-600", text)
	}
	return first, last
}

// TestScoreboard prints the table. It fails only if two programs hold one lock, or the daemons never meet again.
func TestScoreboard(t *testing.T) {
	first, last := scoreboardSeeds(t)
	rows := scoreboardRows()
	lines := make([]string, len(rows))
	var mu sync.Mutex
	t.Cleanup(func() {
		lines = slices.DeleteFunc(lines, func(line string) bool { return line == "" })
		fmt.Println(scoreboardHead + "\n" + strings.Join(lines, "\n"))
	})
	for i, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			var scores []score
			for seed := first; seed <= last; seed++ {
				s := play(t, r, seed)
				for _, miss := range s.misses {
					t.Logf("seed %d: %s", seed, miss)
				}
				scores = append(scores, s)
			}
			mu.Lock()
			defer mu.Unlock()
			lines[i] = summarize(r.name, scores)
		})
	}
}

// TestScoreboardOfFlapping prints how often each row misses a time of LIVE-13, and fails if that is too often.
func TestScoreboardOfFlapping(t *testing.T) {
	first, last := scoreboardSeeds(t)
	rows := flappingRows()
	lines := make([]string, len(rows))
	t.Cleanup(func() { fmt.Printf("%-30s  missed\n%s", "flapping", strings.Join(lines, "")) })
	for i, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			missed, runs := 0, int(last-first+1)
			for seed := first; seed <= last; seed++ {
				misses := r.run(t, seed)
				if misses != nil {
					missed++
					t.Logf("seed %d: %s", seed, strings.Join(misses, "; "))
				}
			}
			lines[i] = fmt.Sprintf("%-30s %5.1f %%\n", r.name, 100*float64(missed)/float64(runs))
			if exceedsMissRate(missed, runs) {
				t.Errorf("LIVE-13: %d of %d runs miss a time", missed, runs)
			}
		})
	}
}
