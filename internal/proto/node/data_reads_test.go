// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/replica"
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

// stalledCluster has three voters with disks, and an update that only the disk of a has written. x is a client of a.
func stalledCluster(t *testing.T) (c *cluster, x *nativeConn) {
	t.Helper()
	c = durableCluster(t, "a", "b", "c")
	for range 2 {
		for i := range c.nodes {
			c.writeLog(i)
		}
	}
	x = c.dialRegistered("x")
	c.writeLog(0)
	c.dataEvents(x)
	return c, x
}

func (c *cluster) writeLog(i int) {
	n := c.nodes[i]
	_, mark := n.m.Replica().Since(replica.Mark{})
	n.m.HandleDataWritten(c.Now, mark, &n.fx)
	c.after(i)
	c.Pass(50 * time.Millisecond)
}

func (c *cluster) failDisks(e replica.DiskError, daemons ...int) {
	for _, i := range daemons {
		c.nodes[i].m.HandleDiskError(c.Now, e, &c.nodes[i].fx)
		c.after(i)
		c.Pass(50 * time.Millisecond)
	}
}

// A read begins before the daemons report that their disks hang. It ends after these reports, and so do later reads.
func TestReadWithStalledDisks(t *testing.T) {
	c, x := stalledCluster(t)
	c.send(x.testConn, frame.AppendNativeRead(nil, 1))
	y := c.connect(0, "y", false)
	c.askPlain(y, "#y#a", `{"do":"get","map":"m","key":"k"}`)
	c.Pass(time.Second)
	c.failDisks(replica.DiskSlow, 1, 2)
	c.send(x.testConn, frame.AppendNativeRead(nil, 2))
	c.Pass(time.Second)
	if got := strings.Join(c.dataEvents(x), ", "); got != "ready 1 at 3, ready 2 at 3" {
		t.Errorf("LIVE: the client gets %q", got)
	}
	if got := c.answers(y, "#!data#a"); len(got) != 1 {
		t.Errorf("LIVE: the request in JSON gets %q", got)
	}
}

// While an update waits for disks, a read gets an early answer with the start of the term. The final one follows.
func TestEarlyReady(t *testing.T) {
	c, x := stalledCluster(t)
	n := c.nodes[0]
	want := func(events string) {
		t.Helper()
		c.Pass(10 * time.Millisecond)
		if got := strings.Join(c.dataEvents(x), ", "); got != events {
			t.Errorf("DATA-2: the client gets %q, want %q", got, events)
		}
	}
	read := func(request uint32) {
		c.send(x.testConn, frame.AppendNativeReadWith(nil, request, frame.NativeReadEarly))
	}
	read(1)
	want(fmt.Sprint("early ready 1 at ", n.m.replica.TermStart()))
	n.m.data.statuses++ // the client may not know the epoch yet, so the page has no position
	read(2)
	want("")
	n.m.data.statuses--
	c.failDisks(replica.DiskSlow, 1, 2)
	read(3)
	want("ready 1 at 3, ready 2 at 3, ready 3 at 3")
	if n.m.unhandled != 0 {
		t.Errorf("the reads leave a charge of %d", n.m.unhandled)
	}
}
