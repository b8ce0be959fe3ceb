// SPDX-License-Identifier: Apache-2.0

package congestion

import (
	"slices"
	"time"
)

const (
	// queueTarget is by how much the ring's own packets should lengthen a rotation.
	queueTarget = 10 * time.Millisecond
	// burstTime is by how much packets before the token may delay it.
	burstTime = queueTarget / 2
	// noQueue is a delay that may be noise.
	noQueue = queueTarget / 4
	// testLoad is the share of the peak load that leaves none of the ring's own queue.
	testLoad = 0.4
	// memory is about how long a sign of congestion counts.
	memory = 10 * time.Second
)

// delay divides rotations into the base, the time in hosts, and queues.
type delay struct {
	base         time.Duration
	shortest     time.Duration // the last argument of add
	recent       [3]Sample     // newest first
	crossTraffic time.Duration // recent rises of the base. They add to the target, or TCP would take the whole link
	clear        int           // rotations in a row without a queue
	below        int           // rotations in a row below the target
	isLossy      bool          // more packets are lost than a lossy link explains
	isHidden     bool          // busy hosts hide the queue (busy.go)
	hiddenUntil  time.Duration // when that ends, unless they stay busy

	// The greatest load since the base was last tested, with the longest queue since then.
	peakLoad   int
	peakWindow float64
	peakQueue  time.Duration
}

// queueOf returns the queues in a recent rotation. A host cannot put the time of its sending on the token, and a busy
// one takes about as long for that as the token waits for it. Loss suggests that this time is a queue after all.
func (d *delay) queueOf(ago int) time.Duration {
	if d.isHidden && !d.isLossy {
		return 0
	}
	s := &d.recent[ago]
	queue := s.Rotation - s.InHosts - d.base
	if !d.isLossy {
		queue -= s.InHosts
	}
	return max(queue, 0)
}

// queue ignores a single long rotation, which is usually a lost token or a pause of a host.
func (d *delay) queue() time.Duration { return min(d.queueOf(0), d.queueOf(1)) }

// excess is like queue, but includes the time in hosts.
func (d *delay) excess() time.Duration {
	return min(d.recent[0].Rotation, d.recent[1].Rotation) - d.base
}

// span is a little shorter than a rotation, so that all packets have left when the token returns.
func (d *delay) span() time.Duration {
	queue := min(d.queue(), d.queueOf(2), queueTarget)
	return d.base + (d.excess()-d.queue()+queue)*3/4
}

// add takes a sample. shortest is the ring's shortest rotation so far.
func (d *delay) add(s *Sample, shortest time.Duration) {
	if d.base == 0 {
		d.base = shortest
		d.recent[0].Rotation, d.recent[1].Rotation = shortest, shortest
	}
	if shortest < d.shortest { // the ring also measures while this member sends nothing
		d.base = min(d.base, shortest)
	}
	d.shortest = shortest
	d.recent = [3]Sample{*s, d.recent[0], d.recent[1]}
	d.base = max(min(d.base, s.Rotation-s.InHosts), 1)
	d.clear++
	if d.queueOf(0) > noQueue {
		d.clear = 0
	}
}

// maybeRebase adds delay to the base that the ring's packets do not cause, because it remains with much less load.
func (c *Controller) maybeRebase(l *Limits) {
	d := &c.delay
	loads := []int{d.recent[0].Load, d.recent[1].Load, d.recent[2].Load}
	rise := min(d.queue(), d.queueOf(2))
	if slices.Min(loads) >= d.peakLoad {
		d.peakLoad = slices.Min(loads)
		d.peakWindow = c.earlier[2]
		d.peakQueue = 0
	}
	d.peakQueue = max(d.peakQueue, rise)
	isFew := slices.Max(loads) <= c.members
	isLeast := c.atFloor >= len(loads) && (isFew || c.loss.targetCut == 0)
	isLight := isLeast || (isFew && !d.recent[0].IsFull)
	hasDrained := c.isDraining(1) && !c.isDraining(0) && rise > burstTime // fixed windows keep the load high
	hasFallen := hasDrained || float64(slices.Max(loads)) <= testLoad*float64(d.peakLoad)
	if c.loss.pause > 0 || (!isLight && !hasFallen) {
		return
	}
	if isLight || 2*rise > d.peakQueue {
		d.base += rise
		if hasFallen && rise > queueTarget && c.loss.targetCut == 0 { // the window has shrunk in vain
			d.crossTraffic = min(d.crossTraffic+rise, l.Budget)
			c.window = max(c.window, d.peakWindow*3/4)
			c.earlier = [3]float64{c.window, c.window, c.window}
		}
	}
	d.peakLoad = 0
}
