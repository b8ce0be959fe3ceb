// SPDX-License-Identifier: Apache-2.0

package congestion

import (
	"slices"
	"time"
)

const (
	// fairShare is the part of the largest sender's window that each member may have. It applies if that window exceeds
	// the member's recent ones by fairMargin, so that it does not hold up windows that all shrink.
	fairShare  = 2.0 / 3
	fairMargin = 1.1

	// mostExtraQueue is about the queue that common routers can hold beyond the target.
	mostExtraQueue = 25 * time.Millisecond

	// A window grows by at most mostGrowth in a rotation, and by leastGrowth after many overflows.
	mostGrowth  = 0.25
	leastGrowth = 0.05

	// On a long path, the goal of steer is only a small step. So the growth rises with each rotation that shows room:
	// quickly without a queue, and slowly below the target. The first rotations do not count, because they may still
	// reflect a smaller window, or one that approaches its goal.
	clearGrowth, clearRotations = 1.0 / 48, 2
	belowGrowth, belowRotations = 1.0 / 256, 12
)

// HandleRotation adapts the window to a sample. shortest is the ring's shortest rotation so far.
func (c *Controller) HandleRotation(s Sample, shortest time.Duration, l Limits) {
	d, before := &c.delay, c.window
	c.earlier = [3]float64{c.window, c.earlier[0], c.earlier[1]}
	d.add(&s, shortest)
	c.noteBusyHosts()
	c.means.add(d)
	hasOverflow := c.overflows(&l)
	c.maybeRebase(&l)
	c.adaptHeadroom(&s, &l)
	isLight := s.Sent <= 1 && !s.IsFull && s.Load <= c.members
	// Clients wait for the packets of a visit that has taken all messages, and pacing would cost them a rotation.
	c.extraQueue = 0
	if !s.IsFull && !s.IsContended && c.loss.targetCut == 0 && !isHeavyLoss(&s) {
		c.extraQueue = min(max(l.Budget-queueTarget, 0), mostExtraQueue)
	}
	hasQueue := d.queue() > burstTime+c.extraQueue && !isLight
	if hasOverflow || hasQueue {
		c.sinceCongestion = 0
	}
	switch {
	case hasOverflow:
		c.lower(c.window*3/4, Loss)
	case isLight:
	case c.isStarting && s.Burst == s.Sent:
		c.start(&s, hasQueue)
	default:
		c.steer(&s, &l)
	}
	c.bound(&s, &l)
	c.adaptBurst(&s, hasOverflow || hasQueue)
	c.keepBatches(&l)
	c.isStarting = c.isStarting && !hasOverflow && !hasQueue
	c.wasLimited = c.wasLimited || hasOverflow || (hasQueue && s.IsFull)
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
	case hasQueue && c.canPace:
		rate := min(c.window, float64(max(s.Sent, 1))) / float64(d.queueOf(0))
		c.window, c.reason = rate*float64(d.base*3/4+burstTime), Queue
		c.earlier = [3]float64{c.window, c.window, c.window}
	case d.queueOf(0) <= burstTime+c.extraQueue/2:
		c.window = max(c.window, 2*float64(s.Burst))
	}
}

// target returns the queue at which the window stays.
func (c *Controller) target(l *Limits) time.Duration {
	own := queueTarget + c.extraQueue
	if !c.canPace {
		own = l.Budget // without pacing, the link is idle while the token travels
	}
	return min(time.Duration(float64(own)*(1-c.loss.targetCut))+c.delay.crossTraffic, max(l.Budget, queueTarget))
}

// steer moves the window halfway to the one that would have caused the target. Paced packets delay the token of the
// next rotation, so the newest sample reflects the window of two visits ago.
func (c *Controller) steer(s *Sample, l *Limits) {
	d, target := &c.delay, c.target(l)
	goalOf := func(ago int) float64 {
		rotation := float64(max(d.recent[ago].Rotation, 1))
		window := c.earlier[ago+1]
		// All members add the same part of the queue, so that windows converge. The largest one may be rounded up.
		largest := max(window, min(s.Largest-0.5, 2*window))
		return window + (largest*float64(target)-window*float64(d.queueOf(ago)))/rotation
	}
	d.below++
	if d.queueOf(0) > target || c.loss.targetCut > 0 {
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
	probe := max(float64(d.clear-clearRotations)*clearGrowth, float64(d.below-belowRotations)*belowGrowth)
	goal = max(goal, c.window*(1+min(probe, mostGrowth/2)))
	step := mostGrowth - (mostGrowth-leastGrowth)*c.loss.targetCut/mostTargetCut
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
	// A member with fixed windows or another base keeps a queue that would starve this one.
	if s.IsFull && s.Largest > fairMargin*slices.Max(c.earlier[:]) {
		c.window = max(c.window, min(fairShare*s.Largest, c.earlier[0]*(1+mostGrowth), float64(l.Most)))
	}
	floor := c.floor(l)
	c.atFloor++
	if c.window > floor*fairMargin {
		c.atFloor = 0
	}
	c.prove(s, l)
	c.window = max(c.window, floor, c.proven)
	c.isSmall = c.window < float64(l.Usual)
	c.isCapped = !s.IsFull || s.IsCut || c.window >= most
}

// prove raises the floor towards Limits.Least while rotations keep their budget. An overflow ends it.
func (c *Controller) prove(s *Sample, l *Limits) {
	switch {
	case c.loss.targetCut > 0:
		c.proven = 0
	case s.Rotation-c.delay.base <= l.Budget:
		c.proven = max(c.proven, 2*float64(s.Burst))
	}
	c.proven = min(c.proven, float64(l.Least))
}

// floor returns the smallest window. A sudden delay from another cause must not starve a light load while the base
// follows, because that takes several slow rotations. Without pacing, only one link works at a time, so such a floor
// would lengthen the rotations that raise it.
func (c *Controller) floor(l *Limits) float64 {
	if c.loss.targetCut > 0 || !c.canPace {
		return leastWindow
	}
	packets := float64(c.delay.base+c.delay.excess()) / float64(slowestCopy) / float64(c.members)
	return max(min(packets, firstWindow, float64(l.Usual)), leastWindow)
}

// adaptBurst lets more packets precede the token while the window needs no probing, and the link has room.
func (c *Controller) adaptBurst(s *Sample, isCongested bool) {
	queue := c.delay.queueOf(0) - c.extraQueue/2
	switch {
	case isCongested && !c.isCapped:
		c.burst = 0
	case isHeavyLoss(s):
		c.burst = min(c.burst, float64(s.Burst)) / 2
	case isCongested:
		c.burst = min(c.burst, c.window) * 3 / 4
	case c.isStarting && s.Burst == s.Sent && queue <= burstTime, c.isCapped && queue <= noQueue:
		c.burst = min(max(c.burst, 2*float64(s.Burst), 1), c.window)
	}
}
