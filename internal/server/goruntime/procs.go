// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// AutoProcs makes RaiseProcs multiply GOMAXPROCS by procsFactor. WatchScheduler can raise it further while the loop
// waits for a processor.
const AutoProcs = -1

// procsFactor leaves processors for two busy goroutines on each real one, and for a daemon's loop beside them.
const procsFactor = 3

// A host raises GOMAXPROCS to at most mostProcsFactor times its former value, or to mostProcsSmall if that is more. The
// threads then leave the loop a tenth of a core, and a container's CPU quota lasts for a tenth of its period.
const (
	mostProcsFactor = 10
	mostProcsSmall  = 16
)

// procs records how hosts have changed GOMAXPROCS. If all of Go's processors run busy goroutines, a loop that wakes up
// waits in the scheduler's queue for 10 ms and more, each time. If Go has more of them than the machine, the system's
// scheduler decides, and prefers a thread that has slept.
var procs struct {
	sync.Mutex
	hosts   int // hosts that have raised it
	keepers int // those of them with loops that keep a processor while they wait
	before  int // GOMAXPROCS without them
	raised  int // and with them
	least   int // the part of raised that does not depend on the load

	isLoaded atomic.Bool // raised exceeds least; loops read this without the lock
}

// RaiseProcs raises GOMAXPROCS to n, or AutoProcs. It never lowers it. keep says that the loop may keep a processor
// while it waits: the program still has two for each former one. Each caller must call release when its host has ended.
// The last of these calls restores the former value.
func RaiseProcs(n int) (keep bool, release func()) {
	procs.Lock()
	defer procs.Unlock()
	procs.hosts++
	if procs.hosts == 1 {
		procs.before = runtime.GOMAXPROCS(0)
		procs.raised = procs.before
		procs.least = procs.before
		procs.isLoaded.Store(false)
	}
	isAuto := n == AutoProcs
	if isAuto {
		n = procsFactor * procs.before
	}
	// The program may have chosen another value meanwhile.
	if n > procs.raised && runtime.GOMAXPROCS(0) == procs.raised {
		procs.raised = n
		runtime.GOMAXPROCS(n)
	}
	procs.least = max(procs.least, min(n, procs.raised))
	keep = procs.keepers < procs.least-2*procs.before
	if keep {
		procs.keepers++
	}
	return keep, sync.OnceFunc(func() {
		if isAuto {
			moveProcs(runtime.GOMAXPROCS(0), 0) // the remaining hosts may never lower it
		}
		procs.Lock()
		defer procs.Unlock()
		if keep {
			procs.keepers--
		}
		procs.hosts--
		if procs.hosts > 0 || procs.raised == procs.before || runtime.GOMAXPROCS(0) != procs.raised {
			return
		}
		if os.Getenv("GOMAXPROCS") == "" {
			runtime.SetDefaultGOMAXPROCS() // it follows the container's limit again
		}
		if runtime.GOMAXPROCS(0) != procs.before {
			runtime.GOMAXPROCS(procs.before)
		}
	})
}

// moveProcs changes GOMAXPROCS from a value that the caller has seen to the allowed value that is nearest to wanted,
// and returns that. If another host or the program has changed it, it returns seen, and changes nothing. The caller has
// called RaiseProcs.
func moveProcs(seen, wanted int) int {
	procs.Lock()
	defer procs.Unlock()
	if procs.raised != runtime.GOMAXPROCS(0) {
		procs.isLoaded.Store(false)
		return seen
	}
	if seen != procs.raised {
		return seen
	}
	most := max(mostProcsFactor*procs.before, mostProcsSmall)
	procs.raised = max(min(wanted, most), procs.least)
	procs.isLoaded.Store(procs.raised > procs.least)
	if procs.raised != seen {
		runtime.GOMAXPROCS(procs.raised)
	}
	return procs.raised
}

// Processors returns how many goroutines can run at once: GOMAXPROCS without the increase by RaiseProcs.
func Processors() int {
	procs.Lock()
	defer procs.Unlock()
	n := runtime.GOMAXPROCS(0)
	if procs.hosts > 0 && n == procs.raised {
		return procs.before
	}
	return n
}

// IsLoaded reports whether busy goroutines have made WatchScheduler raise GOMAXPROCS. It takes no lock.
func IsLoaded() bool { return procs.isLoaded.Load() }

// CanPreempt reports whether a loop that keeps its processor while it waits can be interrupted: see interrupts.
func CanPreempt() bool { return interrupts(os.Getenv("GODEBUG")) }

// interrupts reports whether Go's runtime can interrupt a goroutine that does not call it. Otherwise the garbage
// collector would wait for the end of a wait. Only this value of GODEBUG disables it, and its last setting counts.
func interrupts(godebug string) bool {
	for _, s := range slices.Backward(strings.Split(godebug, ",")) {
		if off, ok := strings.CutPrefix(s, "asyncpreemptoff="); ok {
			return off == "0"
		}
	}
	return true
}
