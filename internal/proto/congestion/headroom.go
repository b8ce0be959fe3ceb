// SPDX-License-Identifier: Apache-2.0

package congestion

import "time"

// On a fast link with some delay, links and hosts are idle for most of a rotation, although the window is at
// Limits.Most. Headroom raises that ceiling. It cannot use queueTarget, because that delay is several times as long as
// such a rotation, and would overflow shallow buffers.

const (
	// In a rotation, the headroom rises or falls by these fractions of the ceiling. It rises slowly, because the loss
	// from an overflow shows only two rotations later.
	headroomRise = 1.0 / 32
	headroomFall = 1.0 / 16
	// strayLoss is how many packets a rotation may lose without suggesting a full buffer.
	strayLoss = 1
)

// headroom is the part of the ceiling above Limits.Most.
type headroom struct {
	packets   float64
	heldUntil time.Duration // after loss, the headroom does not rise before this time
}

// adaptHeadroom takes the newest sample, and adds the headroom to l.Most.
func (c *Controller) adaptHeadroom(s *Sample, l *Limits) {
	h := &c.headroom
	ceiling := float64(l.Most + c.Headroom())
	switch {
	case s.Lost > strayLoss:
		h.packets /= 2
		h.heldUntil = c.now + memory
	case !c.isMostlyIdle(l):
		h.packets -= ceiling * headroomFall
	case s.IsFull && float64(s.Sent) >= ceiling && c.now >= h.heldUntil:
		h.packets += ceiling * headroomRise
	}
	h.packets = max(min(h.packets, float64(l.Idle-l.Most)), 0)
	l.Most += c.Headroom()
}

// isMostlyIdle reports whether the token spends more time in transit than in queues and busy hosts. A member with more
// headroom tolerates less delay. Otherwise the member that has measured the longest base would get all the headroom.
func (c *Controller) isMostlyIdle(l *Limits) bool {
	share := float64(l.Most) / (float64(l.Most) + c.headroom.packets/4)
	tolerated := time.Duration(share * float64(min(c.delay.base, noQueue)))
	inHosts := max(c.means.inHosts, 2*c.delay.recent[0].InHosts) // see queueOf for the factor
	return c.delay.excess() <= tolerated && inHosts <= tolerated/2
}

// Headroom returns by how many packets the window may exceed Limits.Most, because links and hosts have no queue.
func (c *Controller) Headroom() int { return int(c.headroom.packets) }
