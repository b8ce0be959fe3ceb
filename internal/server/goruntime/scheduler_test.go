// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"runtime"
	"testing"
	"time"
)

func TestProcsFollowTheWaits(t *testing.T) {
	const long = 30 * time.Millisecond
	for name, row := range map[string]struct {
		sample        SchedulerSample
		seconds, want int
	}{
		"busy goroutines":       {SchedulerSample{long, 9, 3}, 3, 16},
		"a short burst":         {SchedulerSample{long, 9, 3}, 2, 3},
		"many quick goroutines": {SchedulerSample{time.Millisecond, 200, 3}, 9, 3},
		"an overloaded machine": {SchedulerSample{long, 2, 3}, 9, 3},
		"the load lasts":        {SchedulerSample{0, 9, 16}, 5, 16},
		"a pause of the load":   {SchedulerSample{0, 1, 16}, 4, 16},
		"the load has ended":    {SchedulerSample{0, 1, 16}, 5, 8},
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

func TestProcsMoveWithinBounds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	move := func(when string, seen, wanted, want int) {
		t.Helper()
		moveProcs(seen, wanted)
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("%s: GOMAXPROCS is %d, want %d", when, got, want)
		}
	}
	_, releaseFixed := RaiseProcs(8)
	defer releaseFixed()
	_, releaseAuto := RaiseProcs(AutoProcs)
	move("at the upper bound", 8, 1000, 20)
	move("after a change by another host", 8, 12, 20)
	move("at the value of another host", 20, 1, 8)
	move("between the bounds", 8, 12, 12)
	releaseAuto()
	move("after the end of the host", 12, 12, 8)
	runtime.GOMAXPROCS(3)
	move("after a change by the program", 3, 12, 3)
}
