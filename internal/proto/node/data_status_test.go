// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/packet"
)

// sluggish is a node whose timers run late.
type sluggish struct{ *testNode }

func (s sluggish) Deadline() time.Duration { return s.testNode.Deadline() + 150*time.Millisecond }

// Programs learn when overload keeps the voters apart, and when it has ended.
func TestDataWaitsUnderOverload(t *testing.T) {
	for name, late := range map[string][]int{"and this daemon gets": {0}, "has heard b, c": {1, 2}} {
		c := dataCluster(t, "a", "b", "c")
		x := c.dialData(0, "x")
		last := func() string {
			events := c.dataEvents(x)
			if len(events) == 0 {
				t.Fatalf("%s: no new status", name)
			}
			return events[len(events)-1]
		}
		c.Drop = func(from, _ int, _ *packet.Send) bool { return from == 0 }
		c.Pass(5 * time.Second)
		for _, i := range late {
			c.Hosts[i] = sluggish{c.nodes[i]}
		}
		c.Pass(10 * time.Second)
		if got := last(); !strings.Contains(got, name) || !strings.Contains(got, "too little CPU time") ||
			strings.Contains(got, "recover") {
			t.Errorf("%s: %q", name, got)
		}
		for _, i := range late {
			c.Hosts[i] = c.nodes[i]
		}
		c.Pass(20 * time.Second)
		if got := last(); !strings.Contains(got, "Use another daemon (b, c)") {
			t.Errorf("%s, after the overload: %q", name, got)
		}
	}
}
