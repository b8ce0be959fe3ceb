// SPDX-License-Identifier: Apache-2.0

package ring

import "time"

// nearHop is the mean delay from one member to the next below which a ring has no distance. The scheduling of the hosts
// then varies more than the network delays, so the configured times apply.
const nearHop = 500 * time.Microsecond

// lightPackets is the most packets in a rotation whose duration shows the path, and not the load.
const lightPackets = 32

// measurePath records the rotation that has just ended, if the token has visited all members without a hold. It always
// does so during recovery, and in the first rotation after new packets.
//
// A rotation under load can only lower the estimate. Otherwise the queues that large windows cause would count as
// distance, and raise the windows further.
func (m *Machine) measurePath(now time.Duration) {
	a := &m.away
	t := &m.token
	afterOwn := m.last.originated > 0
	afterOthers := m.rest.arrivals == 1 && t.Seq == m.last.seq && m.newest.foreign > m.line.shown
	isFull := m.phase == Recovering || ((afterOwn || afterOthers) && !m.rest.skipped)
	if !isFull || a.since == 0 {
		return
	}
	isLight := t.FCC <= lightPackets
	if isLight || !a.rotations.Known() || a.rotation < a.rotations.Least() {
		a.rotations.Add(now, a.rotation)
	}
}

// distance is the part of a rotation that the token spends in the network; zero on a local network.
func (m *Machine) distance() time.Duration {
	least := m.away.rotations.Least()
	if m.n == 1 || least < time.Duration(m.n)*nearHop {
		return 0
	}
	return least
}

// Travel is the distance that timers allow for; zero on a local network. Unlike the ring's own measurement,
// Config.Rotation is known before the first rotation, and follows a longer route while the ring is idle. It falls
// slowly, so it counts only up to the duration of the last rotation.
func (m *Machine) Travel() time.Duration {
	if !m.away.rotations.Known() {
		return m.cfg.Rotation
	}
	return max(m.distance(), min(m.cfg.Rotation, m.away.rotation))
}

// idleRotation is the longest rotation with a hold. The hold itself never exceeds Config.Hold, because other members
// may learn of a shorter route first, and shorten their token timeout.
func (m *Machine) idleRotation() time.Duration {
	c := &m.cfg
	return max(c.Hold, min(c.Hold+c.Rotation, c.TokenTimeout*3/10))
}

// Rotation is how long the token takes for a rotation in which no member holds it; zero: unknown.
func (m *Machine) Rotation() time.Duration { return max(m.away.rotations.Least(), m.away.busyRotation) }

// Retransmit is the time after which a member considers a datagram lost. It leaves time for further copies of a token,
// and for their rotation, before the token timeout.
func (m *Machine) Retransmit() time.Duration {
	travel := m.Travel()
	return m.atLeastRetransmit(min(2*travel, (m.cfg.TokenTimeout-travel)/2))
}

// repeatParts divides the token timeout into the longest time between two copies of a token on a distant ring.
const repeatParts = 16

// repeatInterval is the longest time from one copy of the token to the next.
func (m *Machine) repeatInterval() time.Duration {
	distant := min(m.Travel()/2, m.cfg.TokenTimeout/repeatParts)
	interval := m.atLeastRetransmit(distant)
	if m.Quiet() && interval == m.cfg.TokenRetransmit {
		return interval / 2 // after the long first wait, as many copies as on a busy ring must fit the token timeout
	}
	return interval
}

// atLeastRetransmit returns Config.TokenRetransmit, or a longer wait unless an operator has set that time.
func (m *Machine) atLeastRetransmit(wait time.Duration) time.Duration {
	if m.cfg.FixedRetransmit {
		return m.cfg.TokenRetransmit
	}
	return max(m.cfg.TokenRetransmit, wait)
}

// hurryInterval is how long a member waits for the token that it has asked for. No round trip exceeds a rotation.
func (m *Machine) hurryInterval() time.Duration { return max(m.cfg.HurryInterval, m.Travel()) }
