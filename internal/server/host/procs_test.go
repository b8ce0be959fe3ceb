// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"testing"
)

// However many daemons a program has, their loops leave it twice as many of Go's processors as it had.
func TestLoopsLeaveProcessors(t *testing.T) {
	before, keepers := runtime.GOMAXPROCS(0), 0
	for range 3 * before {
		keep, release := raiseProcs(AutoProcs)
		defer release()
		if keep {
			keepers++
		}
	}
	if left := runtime.GOMAXPROCS(0) - keepers; keepers == 0 || left != 2*before || processors() != before {
		t.Errorf("%d loops keep a processor, %d are left, and the loops believe in %d; want %d and %d", keepers, left, processors(), 2*before, before)
	}
}
