// SPDX-License-Identifier: Apache-2.0

package congestion

const (
	// lineLoss is the share of the packets to each member that a bad line may lose. Smaller windows do not help it.
	lineLoss = 0.02
	// lossSlack is how many further packets may be lost by chance.
	lossSlack = 4
	// lossPause is the number of rotations in which requests still concern the window before a cut.
	lossPause = 3
	// mostRelief leaves a target above noQueue.
	mostRelief = 0.7
)

// loss finds queues that overflow before they delay the token much.
type loss struct {
	excess float64 // lost packets that a bad line does not explain
	pause  int     // rotations until loss counts again
	relief float64 // the share by which overflows have lowered the target
}

// overflows takes the loss of the newest sample, and reports whether the window must shrink.
func (c *Controller) overflows(l *Limits) bool {
	x, d := &c.loss, &c.delay
	x.relief = max(x.relief-d.recent[0].Rotation.Seconds()/(2*memory.Seconds()), 0)
	if x.pause > 0 {
		x.pause--
		return false
	}
	tolerated := min(lineLoss*float64(c.members), 0.5) * float64(d.recent[1].Load)
	x.excess = max(x.excess+float64(d.recent[0].Lost)-tolerated, 0)
	if x.excess <= lossSlack {
		return false
	}
	x.excess = 0
	if d.queue() <= noQueue && c.window <= float64(l.Usual) {
		return false
	}
	x.pause = lossPause
	x.relief = min(x.relief+(1-x.relief)/3, mostRelief)
	d.foreign /= 2
	d.clear = 0
	return true
}
