// SPDX-License-Identifier: Apache-2.0

package congestion

import (
	"slices"
	"time"
)

// fairShare is the part of the largest sender's window that each member may have.
const fairShare = 2.0 / 3

// HandleRotation adapts the window to a sample. shortest is the ring's shortest rotation so far.
func (c *Controller) HandleRotation(s Sample, shortest time.Duration, l Limits) {
	d, before := &c.delay, c.window
	c.earlier = [3]float64{c.window, c.earlier[0], c.earlier[1]}
	d.add(&s, shortest)
	c.means.add(d)
	hasOverflow := c.overflows(&l)
	c.maybeRebase(&l)
	isSmall := s.Sent <= 1 && !s.IsFull && s.Load <= c.members
	// Clients wait for the packets of a visit that has taken all messages, and pacing would cost them a rotation.
	c.spare = 0
	if !s.IsFull && !s.IsContended && c.loss.relief == 0 {
		c.spare = max(l.Budget-queueTarget, 0)
	}
	hasQueue := d.queue() > burstTime+c.spare && !isSmall
	c.calm += s.Rotation
	if hasOverflow || hasQueue {
		c.calm = 0
	}
	switch {
	case hasOverflow:
		c.lower(c.window*3/4, Loss)
	case isSmall:
	case c.isStarting:
		c.start(&s, hasQueue)
	default:
		c.steer(&s, &l)
	}
	c.bound(&s, &l)
	c.adaptBurst(&s, hasOverflow || hasQueue)
	c.isStarting = c.calm > memory || (c.isStarting && c.calm > 0)
	if c.window > before {
		c.reason = Raised
	}
}

func (c *Controller) lower(window float64, why Reason) {
	if window < c.window {
		c.window, c.reason = window, why
	}
}

// start doubles the window until its bursts delay the token. That delay shows the rate of the link.
func (c *Controller) start(s *Sample, hasQueue bool) {
	d := &c.delay
	switch {
	case hasQueue && s.Burst == s.Sent && c.canPace:
		rate := min(c.window, float64(max(s.Sent, 1))) / float64(d.queueOf(0))
		c.window, c.reason = rate*float64(d.base*3/4+burstTime), Queue
		c.earlier = [3]float64{c.window, c.window, c.window}
	case d.queueOf(0) <= burstTime+c.spare/2:
		c.window = max(c.window, 2*float64(s.Burst))
	}
}

// target returns the queue at which the window stays.
func (c *Controller) target(l *Limits) time.Duration {
	own := queueTarget + c.spare
	if !c.canPace {
		own = l.Budget // the link works only while the token waits for it
	}
	return min(time.Duration(float64(own)*(1-c.loss.relief))+c.delay.foreign, max(l.Budget, queueTarget))
}

// steer moves the window halfway to the one that would have caused the target. Paced packets delay the token of the
// next rotation, so the last sample answers the window before the last one.
func (c *Controller) steer(s *Sample, l *Limits) {
	d, target := &c.delay, c.target(l)
	goalOf := func(ago int) float64 {
		rotation := float64(max(d.recent[ago].Rotation, 1))
		window := c.earlier[ago+1]
		largest := max(window, min(s.Largest-0.5, 2*window)) // all get the same part of the queue, so windows meet
		return window + (largest*float64(target)-window*float64(d.queueOf(ago)))/rotation
	}
	d.below++
	if d.queueOf(0) > target || c.loss.relief > 0 {
		d.below = 0
	}
	if highest := max(goalOf(0), goalOf(1)); d.queue() > target && highest < c.window {
		c.lower((c.window+highest)/2, Queue)
		return
	}
	if c.loss.pause > 0 || c.isDraining(drainRounds) || d.queueOf(0) > target*3/2 {
		return
	}
	goal := (c.window + goalOf(0)) / 2
	// On a long path, that goal is only a small step. So the window speeds up while the link shows room.
	probe := max(float64(d.clear-2)/48, float64(d.below-12)/256)
	goal = max(goal, c.window*(1+min(probe, 0.125)))
	step := 0.25 - 0.2*c.loss.relief/mostRelief
	c.window = max(c.window, min(goal, c.window*(1+step), 2*float64(s.Sent)))
}

// bound applies the limits, and the fair share.
func (c *Controller) bound(s *Sample, l *Limits) {
	most := float64(l.Most)
	c.lower(most, Ceiling)
	if excess := c.delay.excess(); excess > l.Budget/2 {
		most = min(most, max(c.earlier[0]*(1+float64(l.Budget)/float64(excess))/2, float64(l.Usual)))
		c.lower(most, Hosts)
	}
	// A member with fixed windows, an older release or another base keeps a queue that would starve this one. The test
	// lets windows that shrink together shrink freely.
	if s.IsFull && s.Largest > 1.1*slices.Max(c.earlier[:]) {
		c.window = max(c.window, min(fairShare*s.Largest, c.earlier[0]*5/4, float64(l.Most)))
	}
	c.window = max(c.window, leastWindow, float64(l.Least))
	c.isCapped = !s.IsFull || c.window >= most
}

// adaptBurst lets more packets precede the token while the window needs no probing, and the link has room.
func (c *Controller) adaptBurst(s *Sample, isCongested bool) {
	queue := c.delay.queueOf(0) - c.spare/2
	switch {
	case isCongested && !c.isCapped:
		c.burst = 0
	case isCongested:
		c.burst = min(c.burst, c.window) * 3 / 4
	case c.isStarting && s.Burst == s.Sent && queue <= burstTime, c.isCapped && queue <= noQueue:
		c.burst = min(max(c.burst, 2*float64(s.Burst), 1), c.window)
	}
}
