// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/frame"
)

// A daemon with a lease answers a latest read at once. Without one it asks the others, so it gives no answer when it is
// cut off.
func TestLatestRead(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x := c.dialData(0, "x")
	read := func(request uint32) []string {
		t.Helper()
		c.send(x.testConn, frame.AppendNativeLatest(nil, request, false))
		return c.dataEvents(x)
	}
	c.dataEvents(x)
	if got := read(1); len(got) != 0 {
		t.Errorf("without a lease: %q", got)
	}
	c.Pass(10 * time.Millisecond)
	c.wantData(x, "ready 1 at 3")
	for i := range uint32(20) { // each is soon enough to renew the lease
		if got := read(2 + i); len(got) != 1 || !strings.HasPrefix(got[0], "ready") {
			t.Errorf("read %d, with a lease: %q", 2+i, got)
		}
		c.Pass(30 * time.Millisecond)
	}
	c.side[0] = 1
	if got := read(30); len(got) != 1 {
		t.Errorf("cut off, with a lease: %q", got)
	}
	c.Pass(100 * time.Millisecond)
	if got := read(31); len(got) != 0 {
		t.Errorf("cut off, without a lease: %q", got)
	}
	c.Pass(5 * time.Second)
	for _, got := range c.dataEvents(x) {
		if strings.HasPrefix(got, "ready") {
			t.Errorf("cut off: %q", got)
		}
	}
	c.side[0] = 0
	c.Pass(5 * time.Second)
	if got := c.dataEvents(x); len(got) == 0 || !strings.HasPrefix(got[len(got)-1], "ready 31") {
		t.Errorf("connected again: %q", got)
	}
}
