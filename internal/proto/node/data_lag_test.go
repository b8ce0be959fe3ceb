// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// Under steady load the state is always behind. Only the age of its oldest missing update counts.
func TestLagUnderLoad(t *testing.T) {
	const step = 10 * time.Millisecond
	isTooLong := map[time.Duration]bool{step: false, 4 * time.Second: false, mostLag: true, time.Minute: true}
	for behind, want := range isTooLong {
		var l lag
		for now := time.Duration(0); now < 3*time.Minute; now += step {
			l.follow(now, update.Position(now/step), update.Position(max(now-behind-step, 0)/step))
			if (now > mostLag+step && l.isTooLong(now) != want) || len(l.marks) > mostMarks {
				t.Fatalf("%v behind: at %v, the lag is too long: %v, with %d marks", behind, now, !want, len(l.marks))
			}
		}
	}
}

func TestUnreadyWhileBehind(t *testing.T) {
	c := dataCluster(t, "a")
	n := c.nodes[0]
	x := c.dialData(0, "x")
	c.lags = true
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	for _, isReady := range []bool{true, false} {
		c.Pass(3 * time.Second)
		if why := n.m.DataUnready(c.Now).String(); (why == "") != isReady {
			t.Errorf("at %v, the reason is %q", c.Now, why)
		}
	}
	n.catchUp()
	if why := n.m.DataUnready(c.Now).String(); why != "" {
		t.Errorf("the state has caught up, but %s", why)
	}
}
