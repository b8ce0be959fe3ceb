// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"

	"evensong/internal/proto/dataserver"
	"evensong/internal/testing/testwait"
)

// TestDataProgress: a blocked goroutine is busy. One that is idle, or that a panic has ended, is not.
func TestDataProgress(t *testing.T) {
	d := newApplier(&core{mail: &mailbox{wake: func() {}}}, nil)
	for range maxInFlight {
		d.inFlight <- struct{}{}
	}
	go d.run()
	defer d.close()
	await := func(steps uint64, busy bool) {
		testwait.Until(t, func() bool {
			s, b := d.progress()
			return s == steps && b == busy
		}, "steps ", steps, ", busy ", busy)
	}
	d.put([]dataserver.Input{{Kind: dataserver.InputSnapshot}, {Kind: dataserver.InputSnapshot}})
	await(2, true)
	<-d.inFlight
	await(2, false)
	d.put([]dataserver.Input{{Kind: 255}})
	<-d.done
	await(2, false)
}
