// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"time"

	"evensong/internal/sim/network"
)

// SetDelay sets how long a packet takes from one daemon to another. Call it for both directions to set a round trip. It
// replaces [Config.Delay] for that direction, and zero means a local network. The connections of programs get no delay.
//
// SetDelay returns at once, so that the test can watch how its programs behave while the daemons adapt.
func (c *Cluster) SetDelay(from, to string, delay time.Duration) {
	c.t.Helper()
	l := c.findLink("set delay", from, to)
	if delay < 0 {
		c.t.Fatalf("set delay: %v is negative; use zero for a local network", delay)
	}
	c.net.Lock()
	defer c.net.Unlock()
	c.net.History.Add("", fmt.Sprintf("delay %v from %s to %s", delay, from, to))
	l.Delay = delay
}

// Stall holds the packets from one daemon to another for some time, and then delivers them in a burst and in their
// order. A congested tunnel or a proxy that hangs has this effect. Packets that are already under way still arrive.
// On TCP, the stall also holds the acknowledgments for the opposite direction. It applies to the connections of
// [Cluster.Streams], but not to those between programs and daemons.
//
// Stall returns at once. It never shortens an earlier stall.
func (c *Cluster) Stall(from, to string, duration time.Duration) {
	c.t.Helper()
	l := c.findLink("stall", from, to)
	if duration < 0 {
		c.t.Fatalf("stall: %v is negative", duration)
	}
	c.net.Lock()
	defer c.net.Unlock()
	c.net.History.Add("", fmt.Sprintf("stall for %v from %s to %s", duration, from, to))
	l.HeldUntil = max(l.HeldUntil, c.net.Now()+min(duration, network.MaxTime))
}

// findLink returns the link between two daemons. It ends the test if there is none.
func (c *Cluster) findLink(op, from, to string) *network.Link {
	c.t.Helper()
	sender, receiver := c.find(op, from), c.find(op, to)
	if sender == receiver {
		c.t.Fatalf("%s: both ends are daemon %s; name two daemons", op, from)
	}
	c.net.Lock()
	defer c.net.Unlock()
	return sender.Link(receiver.Machine)
}
