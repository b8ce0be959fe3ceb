// SPDX-License-Identifier: Apache-2.0

// Package congestion decides how many packets a member of a ring sends in a rotation, and how fast.
//
// The token crosses every uplink behind the packets. So a rotation's duration above its unloaded base, without the time
// in hosts, is the sum of all queues. All members see the same rotations, and each steers its own window by them. A
// wrong window costs time or packets, and never safety.
//
//	congestion.go  the interface        delay.go  the base and the queue
//	window.go      the window           loss.go   loss that shows an overflow
//	bottleneck.go  why messages wait    busy.go   large rings that lack CPU time
//	headroom.go    larger windows on fast links
//
// Sources: the update of the window is that of FAST TCP (Wei et al., 2006), and the drain is the probe of the round
// trip in BBR (Cardwell et al., 2016). See docs/protocol/congestion.md.
package congestion

import (
	"math"
	"time"
)

// Limits bound the window, in packets. They may change from one rotation to the next.
type Limits struct {
	Least  int           // once the window has come this far, only an overflow lowers it further; zero: none
	Usual  int           // only a full link lowers it further
	Most   int           // the ceiling
	Idle   int           // the ceiling while links and hosts have no queue; zero: Most
	Budget time.Duration // by how much queues and busy hosts together may lengthen a rotation
}

// A Sample describes a rotation in which the token has visited all members without a hold.
type Sample struct {
	Rotation    time.Duration // from this member's last visit to the present one
	InHosts     time.Duration // the part of it that the token has waited for busy members
	Load        int           // packets of all members
	Largest     float64       // new packets of the largest visit of another member
	Lost        int           // packets that a member lacked
	IsContended bool          // messages of another member wait for a link

	Sent   int  // packets of this member's last visit, retransmissions included
	Burst  int  // packets of Sent that have left without pacing
	IsFull bool // messages had to wait
	IsCut  bool // a limit of the ring has ended the visit before the window did
}

// A Controller has the window of one member in one ring. Its methods must not be called concurrently.
type Controller struct {
	members int
	canPace bool

	window     float64       // packets in a rotation; less than one is a short packet
	earlier    [3]float64    // the windows of the last visits, newest first
	burst      float64       // packets that have passed at once without much of a queue
	proven     float64       // the part of Limits.Least that is in force
	extraQueue time.Duration // further queue that is tolerated while no message waits for a window
	reason     Reason

	isStarting      bool          // the window doubles, because it has met no congestion
	isSmall         bool          // the window is below Limits.Usual
	isCapped        bool          // the last rotation has not asked for a larger window, or could not get one
	sinceCongestion time.Duration // the time since the last sign of congestion
	round           uint64        // the number of the present rotation
	now             time.Duration // when the present visit began
	wasLimited      bool          // the window has met a full link in this ring
	atFloor         int           // rotations in a row with about the smallest window
	lone            int           // see AllowLone

	delay    delay
	loss     loss
	means    means
	headroom headroom
}

// Reason is the cause of the window's last change.
type Reason uint8

// These are the reasons.
const (
	Initial Reason = iota // no visit has needed more
	Raised                // messages were waiting
	Loss                  // packets were lost
	Queue                 // packets have waited for a link
	Hosts                 // busy members have used up Limits.Budget
	Ceiling               // Limits.Most has fallen
)

const (
	// firstWindow is the initial window, unless its copies for all members exceed firstDatagrams.
	firstWindow    = 8
	firstDatagrams = 24
	// leastWindow is the shortest packet that is worth its headers.
	leastWindow = 0.35
	// slowestCopy is the time for one datagram at 600 kbit/s. A member sends more slowly only after loss.
	slowestCopy = 20 * time.Millisecond
	// longestPacket is the length of a packet after an overflow, in bursts. Shorter ones would waste more on headers.
	longestPacket = 1.5
	// congestedTime bridges the rotations without a queue that a drain or a cut causes.
	congestedTime = time.Second

	// All members send a quarter in drainRounds of drainEvery rotations, so that they see a rotation without queues.
	drainEvery  = 128
	drainRounds = 3
)

// New returns the controller for a member of a new ring. canPace says that packets may follow the token.
func New(members int, canPace bool, l Limits) *Controller {
	first := min(firstWindow, max(firstDatagrams/members, 2), l.Usual)
	w := float64(first)
	return &Controller{
		members: members, canPace: canPace, window: w, earlier: [3]float64{w, w, w}, burst: w,
		isStarting: true, isSmall: true,
	}
}

// Begin starts a visit. All members number the rotations alike.
func (c *Controller) Begin(now time.Duration, round uint64) {
	aged := min((now-c.now).Seconds()/memory.Seconds(), 2)
	c.sinceCongestion += now - c.now
	c.isStarting = c.isStarting || c.sinceCongestion > memory
	c.delay.crossTraffic = time.Duration(float64(c.delay.crossTraffic) * max(1-aged, 0))
	c.loss.targetCut = max(c.loss.targetCut-aged/2, 0)
	c.now, c.round = now, round
	c.lone = 0
}

// AllowLone lets the present visit send so many packets at once, unless the link is known to be narrow. A lone message
// then need not wait for the window to grow.
func (c *Controller) AllowLone(packets int) {
	if !c.wasLimited {
		c.lone = packets
	}
}

// Window returns how many packets the present visit may send.
func (c *Controller) Window() int { return max(int(math.Round(c.inForce()/min(c.Length(), 1))), 1) }

// Length returns how long these packets may be, as a multiple of the usual length. The copies of one packet leave at
// once, so they alone can overflow the queue of a narrow link.
func (c *Controller) Length() float64 {
	length := min(c.inForce(), float64(c.Burst()))
	if c.loss.targetCut > 0 && c.canPace {
		length = min(length, longestPacket*c.burstByRate())
	}
	return max(length, leastWindow)
}

func (c *Controller) inForce() float64 {
	if c.isDraining(0) {
		return c.window / 4
	}
	return max(c.window, float64(c.lone))
}

// isDraining reports whether the queues are running empty, or have done so at most some rotations ago.
func (c *Controller) isDraining(ago uint64) bool {
	needsDrain := c.delay.recent[0].IsFull && (c.delay.base > queueTarget || !c.isCapped)
	return !c.isStarting && needsDrain && c.round%drainEvery < drainRounds+ago
}

// Burst returns the largest visit that needs no pacing.
func (c *Controller) Burst() int {
	if !c.canPace {
		return math.MaxInt32
	}
	return max(int(math.Ceil(max(c.burst, c.burstByRate()))), c.lone)
}

// burstByRate is the part of a paced window that leaves in the time of a burst.
func (c *Controller) burstByRate() float64 {
	allowed := burstTime + c.extraQueue/3
	return c.window * float64(allowed) / float64(max(c.delay.span(), allowed))
}

// FillsLink reports whether even a short visit needs pacing if it is full. Otherwise the link would be idle while the
// token travels.
func (c *Controller) FillsLink() bool {
	return c.canPace && c.IsCongested() && c.Head() == 0 && c.means.queue > noQueue/2
}

// Head returns how many packets precede the token if a visit exceeds Burst. They probe for a larger burst.
func (c *Controller) Head() int { return int(c.burst) }

// Span returns the time over which to spread a full window. If bursts pass without a queue, packets leave at least
// at half the rate of a burst.
func (c *Controller) Span() time.Duration {
	if c.burst < 1 {
		return c.delay.span()
	}
	return min(c.delay.span(), time.Duration(c.window/c.burst*float64(2*burstTime)))
}

// Base returns the duration of a rotation without queues and busy hosts; zero: unknown.
func (c *Controller) Base() time.Duration { return c.delay.base }

// InHosts returns by how much busy members have lengthened recent rotations.
func (c *Controller) InHosts() time.Duration { return c.means.inHosts }

// Reason returns the cause of the window's last change.
func (c *Controller) Reason() Reason { return c.reason }

// IsCongested reports whether recent rotations have shown a full link.
func (c *Controller) IsCongested() bool { return !c.isStarting && c.sinceCongestion < congestedTime }
