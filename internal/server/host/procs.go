// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"runtime"
	"sync"
)

// AutoProcs as Config.MaxProcs multiplies GOMAXPROCS by procsFactor.
const AutoProcs = -1

// procsFactor leaves processors for two busy goroutines on each real one, and for a daemon's loop beside them.
const procsFactor = 3

// procs records how hosts have changed GOMAXPROCS. If all of Go's processors run busy goroutines, a loop that wakes up
// waits in the scheduler's queue for 10 ms and more, each time. If Go has more of them than the machine, the system's
// scheduler decides, and prefers a thread that has slept.
var procs struct {
	sync.Mutex
	hosts   int // hosts that have raised it
	keepers int // those of them with loops that keep a processor while they wait
	before  int // GOMAXPROCS without them
	raised  int // and with them
}

// raiseProcs raises GOMAXPROCS to n, or AutoProcs. It never lowers it. keep says that the loop may keep a processor
// while it waits: the program still has two for each former one. Each caller must call release when its host has ended.
// The last of these calls restores the former value.
func raiseProcs(n int) (keep bool, release func()) {
	procs.Lock()
	defer procs.Unlock()
	if procs.hosts++; procs.hosts == 1 {
		procs.before = runtime.GOMAXPROCS(0)
		procs.raised = procs.before
	}
	if n == AutoProcs {
		n = procsFactor * procs.before
	}
	// The program may have chosen another value meanwhile.
	if n > procs.raised && runtime.GOMAXPROCS(0) == procs.raised {
		procs.raised = n
		runtime.GOMAXPROCS(n)
	}
	if keep = procs.keepers < procs.raised-2*procs.before; keep {
		procs.keepers++
	}
	return keep, sync.OnceFunc(func() {
		procs.Lock()
		defer procs.Unlock()
		if keep {
			procs.keepers--
		}
		if procs.hosts--; procs.hosts > 0 || procs.raised == procs.before || runtime.GOMAXPROCS(0) != procs.raised {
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

// processors returns how many goroutines can run at once: GOMAXPROCS without the increase by raiseProcs.
func processors() int {
	procs.Lock()
	defer procs.Unlock()
	n := runtime.GOMAXPROCS(0)
	if procs.hosts > 0 && n == procs.raised {
		return procs.before
	}
	return n
}
