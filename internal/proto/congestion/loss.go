// SPDX-License-Identifier: Apache-2.0

package congestion

import "math"

const (
	// randomLoss is the share of the packets to each member that a lossy link may lose. Smaller windows do not help it.
	randomLoss = 0.02
	// lastingLoss is the further share of all packets that is tolerated after many cuts.
	lastingLoss = 0.06
	// leastSlack is how many further packets a small ring may lose by chance.
	leastSlack = 4
	// lossPause is the number of rotations in which requests still concern the window before a cut.
	lossPause = 3
	// mostTargetCut leaves a target above noQueue.
	mostTargetCut = 0.7
)

// loss finds queues that overflow before they delay the token much.
type loss struct {
	excess    float64 // lost packets that a lossy link does not explain
	pause     int     // rotations until loss counts again
	targetCut float64 // the share by which overflows have lowered the target
}

// overflows takes the loss of the newest sample, and reports whether the window must shrink.
func (c *Controller) overflows(l *Limits) bool {
	x, d := &c.loss, &c.delay
	if x.pause > 0 {
		x.pause--
		return false
	}
	// Loss that outlasts several cuts is more likely to be random.
	share := min(randomLoss*float64(c.members)+lastingLoss*x.targetCut/mostTargetCut, c.mostRandomLoss())
	x.excess = max(x.excess+float64(d.recent[0].Lost)-share*float64(d.recent[1].Load), 0)
	isExcessive := x.excess > c.lossSlack()
	d.isLossy = isExcessive || x.targetCut > 0
	if !isExcessive {
		return false
	}
	x.excess = 0
	if d.queue() <= noQueue && c.window <= float64(l.Usual) {
		return false
	}
	x.pause = lossPause
	x.targetCut = min(x.targetCut+(1-x.targetCut)/3, mostTargetCut)
	d.crossTraffic /= 2
	d.clear = 0
	return true
}

// mostRandomLoss bounds the tolerated share of the packets. In a large ring, random loss reaches most of them.
func (c *Controller) mostRandomLoss() float64 {
	return max(1-math.Pow(1-randomLoss, float64(c.members)), 0.5)
}

// lossSlack returns how many further packets may be lost by chance. In a large ring, each member may add one.
func (c *Controller) lossSlack() float64 { return float64(leastSlack + max(c.members-smallRing, 0)) }

// isHeavyLoss reports whether a single rotation has lost over an eighth of its packets. That shortens bursts at once,
// because pacing costs little even if the loss was random.
func isHeavyLoss(s *Sample) bool { return s.Lost > 1 && 8*s.Lost > s.Load }
