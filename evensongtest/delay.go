// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"time"
)

// link is the path from one machine to another.
type link struct {
	delay     time.Duration // added to the time of a local network
	heldUntil time.Duration // the end of a stall
	last      time.Duration // when the last datagram arrives
}

func (c *Cluster) link(from, to *daemon) *link { return &c.links[from.i*len(c.daemons)+to.i] }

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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history.add("", fmt.Sprintf("delay %v from %s to %s", delay, from, to))
	l.delay = delay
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history.add("", fmt.Sprintf("stall for %v from %s to %s", duration, from, to))
	l.heldUntil = max(l.heldUntil, c.now()+min(duration, maxTime))
}

// findLink returns the link between two daemons. It ends the test if there is none.
func (c *Cluster) findLink(op, from, to string) *link {
	c.t.Helper()
	sender, receiver := c.find(op, from), c.find(op, to)
	if sender == receiver {
		c.t.Fatalf("%s: both ends are daemon %s; name two daemons", op, from)
	}
	return c.link(sender, receiver)
}

// travelTime returns how long a datagram takes that leaves now, and whether it arrives. A link keeps the order of its
// datagrams.
func (c *Cluster) travelTime(from, to *daemon, bytes int) (took time.Duration, arrives bool) {
	up, leaves := from.faults.out.pass(c.now(), bytes)
	down, enters := to.faults.in.pass(c.now(), bytes)
	if !leaves || !enters {
		return 0, false
	}
	if from.faults.uplink != to.faults.uplink {
		const headerBytes = 28 // of IP and UDP
		wait, passes := from.faults.uplink.pass(c.now(), bytes+headerBytes)
		if !passes {
			return 0, false
		}
		up += wait
	}
	l := c.link(from, to)
	took = max(l.heldUntil-c.now(), 0) + c.delay() + l.delay + up + down + from.faults.far + to.faults.far
	if jitter := max(from.faults.jitter, to.faults.jitter); jitter > 0 {
		took += time.Duration(c.rnd.Int64N(int64(jitter)))
	}
	l.last = max(l.last+1, c.now()+took)
	return l.last - c.now(), true
}
