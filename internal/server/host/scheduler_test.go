// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"testing"
	"time"
)

func TestProcsFollowTheWaits(t *testing.T) {
	const long = 30 * time.Millisecond
	for name, row := range map[string]struct {
		sample        schedulerSample
		seconds, want int
	}{
		"busy goroutines":       {schedulerSample{long, 9, 3}, 3, 16},
		"a short burst":         {schedulerSample{long, 9, 3}, 2, 3},
		"many quick goroutines": {schedulerSample{time.Millisecond, 200, 3}, 9, 3},
		"an overloaded machine": {schedulerSample{long, 2, 3}, 9, 3},
		"the load lasts":        {schedulerSample{0, 9, 16}, 5, 16},
		"a pause of the load":   {schedulerSample{0, 1, 16}, 4, 16},
		"the load has ended":    {schedulerSample{0, 1, 16}, 5, 8},
	} {
		var p procsPolicy
		got := 0
		for i := range row.seconds {
			got = p.wanted(time.Duration(i+1)*time.Second, row.sample)
		}
		if got != row.want {
			t.Errorf("%s: GOMAXPROCS becomes %d, want %d", name, got, row.want)
		}
	}
}

// Each letter is the sample of one second: L is a long wait, and R a long wait that the machine must learn of.
func TestOnlyLastingWaitsAreReported(t *testing.T) {
	for _, samples := range []string{"LLLRRR..", "LLL..LLL..LLL", "LL.R.R", "LLLR..LLLR"} {
		var k slowStreak
		for i, letter := range samples {
			got := k.shouldReport(time.Duration(i)*time.Second, letter != '.')
			if got != (letter == 'R') {
				t.Errorf("%s: sample %d is reported: %v", samples, i, got)
			}
		}
	}
}

func TestProcsMoveWithinBounds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	move := func(when string, seen, wanted, want int) {
		t.Helper()
		moveProcs(seen, wanted)
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("%s: GOMAXPROCS is %d, want %d", when, got, want)
		}
	}
	_, releaseFixed := raiseProcs(8)
	defer releaseFixed()
	_, releaseAuto := raiseProcs(AutoProcs)
	move("at the upper bound", 8, 1000, 20)
	move("after a change by another host", 8, 12, 20)
	move("at the value of another host", 20, 1, 8)
	move("between the bounds", 8, 12, 12)
	releaseAuto()
	move("after the end of the host", 12, 12, 8)
	runtime.GOMAXPROCS(3)
	move("after a change by the program", 3, 12, 3)
}

// Distance raises the limit, but the loop's own waits do not.
func TestOwnWaitsAreNoDistance(t *testing.T) {
	var k slowStreak
	distant := k.limit(50 * time.Millisecond)
	k.limit(0)
	k.shouldReport(0, true)
	busy := k.limit(50 * time.Millisecond)
	if distant != 500*time.Millisecond || busy != 10*time.Millisecond {
		t.Errorf("the limit is %v for a distant daemon, and %v for a busy one", distant, busy)
	}
}
