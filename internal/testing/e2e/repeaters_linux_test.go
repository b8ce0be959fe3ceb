// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"slices"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/evs"
)

// TestSealedRepeater lets the repeater d3 crash, hang, or lose its multicast to d6, while d1 sends from another
// segment. The clients of the healthy daemons get all messages, and stay together.
func TestSealedRepeater(t *testing.T) {
	for name, fault := range map[string]func(c *cluster){
		"crash":     func(c *cluster) { c.daemons[2].kill() },
		"hang":      func(c *cluster) { c.daemons[2].hold() },
		"multicast": func(c *cluster) { c.net.forget(5, true) },
	} {
		t.Run(name, func(t *testing.T) {
			c := sited(t, `Spread_Segment 239.77.0.1:4803 { d1 %[1]s  d2 %[2]s }
Spread_Segment 239.77.0.2:4803 { d3 %[3]s  d4 %[4]s  d5 %[5]s  d6 %[6]s }
TokenTimeout = 2000
`+keyFile(t), 2, 4)
			c.started()
			c.awaitRepeater(c.members, true)
			healthy, stops := c.members, name != "multicast"
			if stops {
				healthy = slices.Delete(slices.Clone(healthy), 2, 3)
			}
			since := c.history.len()
			for i := range 400 {
				if i == 200 {
					fault(c)
				}
				c.members[0].multicast(client.Agreed, 0, 1000, room)
			}
			c.flow(healthy, 30*time.Second)
			c.awaitRepeater(healthy, stops) // d4 takes over, or d1 sends direct copies
			received := 0
			for _, r := range c.history.copy()[since:] {
				if r.Kind == evs.TraceView && r.Group == room && (!stops || len(r.View.Members) < len(healthy)) {
					t.Errorf("the fault causes a view of %v", r.View.Members)
				}
				if r.Kind == evs.TraceClientMsg && r.Length == 1000 && (!stops || r.Proc.Name != "d3") {
					received++
				}
			}
			if want := 400 * len(healthy); received != want {
				t.Errorf("the healthy clients have received %d messages, want %d", received, want)
			}
			if stops {
				c.daemons[2].kill()
				c.daemons[2].start()
			}
			c.settled(30 * time.Second)
			c.judge(20 * time.Second)
		})
	}
}

// awaitRepeater waits until the messages of d1 reach d5 by multicast, or until they do not.
func (c *cluster) awaitRepeater(among []*member, want bool) {
	c.t.Helper()
	c.until("the route of new packets to change", func() bool {
		const size = 100_000
		d := c.daemons[4]
		all, multicast := d.counter("InOctets"), d.counter("InMcastOctets")
		c.members[0].multicast(client.Agreed, 0, size, room)
		c.flow(among, 30*time.Second)
		arrivesOnce := d.counter("InOctets")-all < size*3/2
		return arrivesOnce && (d.counter("InMcastOctets")-multicast > size/2) == want
	})
}
