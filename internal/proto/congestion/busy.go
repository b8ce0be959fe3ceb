// SPDX-License-Identifier: Apache-2.0

package congestion

import "time"

// Each member adds an error to the estimate of the queue, because it cannot measure its own sending. In a large ring
// that lacks CPU time, the sum of these errors far exceeds the target. Smaller windows then make that worse, because
// they prevent batching. So such a ring keeps the usual window, and only loss shows a full link.

const (
	// smallRing is the number of members up to which the errors stay near the target.
	smallRing = 16
	// busyWait is the token's mean wait in a host from which a ring lacks CPU time.
	busyWait = 250 * time.Microsecond
)

// noteBusyHosts decides whether the hosts hide the queue. A single long rotation does not count.
func (c *Controller) noteBusyHosts() {
	d := &c.delay
	wait := min(d.recent[0].InHosts, d.recent[1].InHosts) / time.Duration(c.members)
	if c.members > smallRing && wait >= busyWait {
		d.hiddenUntil = c.now + memory
	}
	d.isHidden = c.now < d.hiddenUntil
}

// keepBatches lets the usual window leave at once while the hosts hide the queue, unless a link has overflowed.
// A rotation beyond the budget may have met a link, so it raises the window no further.
func (c *Controller) keepBatches(l *Limits) {
	d := &c.delay
	if !d.isHidden || c.loss.targetCut > 0 {
		return
	}
	if d.recent[0].Rotation-d.base > l.Budget {
		c.window = min(c.window, c.earlier[0])
	}
	c.window = max(c.window, float64(l.Usual))
	c.burst = min(max(c.burst, float64(l.Usual)), c.window)
}
