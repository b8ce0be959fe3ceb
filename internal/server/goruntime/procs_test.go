// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"runtime"
	"testing"
)

// However many daemons a program has, their loops leave it twice as many of Go's processors as it had.
func TestLoopsLeaveProcessors(t *testing.T) {
	before, keepers := runtime.GOMAXPROCS(0), 0
	for range 3 * before {
		keep, release := RaiseProcs(AutoProcs)
		defer release()
		if keep {
			keepers++
		}
	}
	left := runtime.GOMAXPROCS(0) - keepers
	if keepers == 0 || left != 2*before || Processors() != before {
		t.Errorf("%d loops keep a processor, %d are left, and the loops believe in %d; want %d and %d",
			keepers, left, Processors(), 2*before, before)
	}
}

// Where the runtime may not interrupt a goroutine the loop keeps no processor while it waits.
func TestInterrupts(t *testing.T) {
	for godebug, want := range map[string]bool{
		"": true, "gctrace=1": true, "asyncpreemptoff=1": false,
		"gctrace=1,asyncpreemptoff=1,madvdontneed=1": false,
		"asyncpreemptoff=1,asyncpreemptoff=0":        true, "asyncpreemptoff=0,asyncpreemptoff=1": false,
	} {
		if got := interrupts(godebug); got != want {
			t.Errorf("GODEBUG=%s: %t", godebug, got)
		}
	}
}
