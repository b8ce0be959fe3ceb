// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/seq"
)

// The token stays with a lone sender for Config.Linger. On a local network, it stays no longer than an idle one in all.
// Meanwhile, the member sends at most lingerPackets, and at most lingerBurst at once. More is a load, which is faster
// with many messages in each packet and a moving token.
const (
	lingerPackets = 16
	lingerBurst   = 8
)

// lingers reports whether the token stays for a moment after new packets. Deviation: the papers forward it at once. A
// lone sender of one message after the other would then wait a rotation for each. The token does not stay if another
// member wants it or lacks a packet. Nor does it stay before all members know that the packets of the others are
// stable, so Safe messages of other members do not wait for this.
func (m *Machine) lingers(b batch) bool {
	v := &m.visit
	isFew := b.units > 0 && b.units <= lingerBurst && b.waiting == 0
	hasRoom := v.originated < min(lingerPackets, m.flow.personal) && b.units <= m.burstWindow()
	isWanted := !v.alone || v.noHold || m.rest.hurried || m.flow.throttled
	mayHold := m.n > 1 && m.phase == Operational
	return isFew && hasRoom && !isWanted && mayHold
}

// linger sends the new packets, and holds the token.
func (m *Machine) linger(now time.Duration, b batch, fx *Effects) {
	sends := fx.Sends[len(fx.Sends)-b.packets:]
	m.sealNew(sends, b.packets, true)
	until := m.rest.until
	if m.visit.originated == b.units && (until == 0 || until > now+m.cfg.Linger) {
		until = now + m.cfg.Linger
	}
	if m.asksOnlyFor(b) { // the next Safe message may come soon
		until = max(until, min(now+m.cfg.Linger, m.away.since+m.cfg.Hold))
	}
	if m.awaitsAcks(b) {
		until = max(until, now+m.ackWait())
	}
	m.hold(until)
}

// awaitsAcks reports whether a lone sender on a distant ring keeps the token until its new packets are acknowledged.
// Its next Safe message then takes a round trip, and not a rotation. A member with packets in the flow-control count
// expects a moving token, and would send no hurry.
func (m *Machine) awaitsAcks(b batch) bool {
	return m.distance() > 0 && m.token.FCC == 0 && m.asksOnlyFor(b)
}

// asksOnlyFor reports whether the new packets wait for acknowledgments, and all earlier ones are stable.
func (m *Machine) asksOnlyFor(b batch) bool {
	return m.Asking() && m.line.stable+seq.Num(b.packets) >= m.token.Seq
}

// ackWait is how long the token waits for acknowledgments and the next message. The other members get no sign of life
// meanwhile, so most of their token timeout must remain for a lost token.
func (m *Machine) ackWait() time.Duration {
	return min(m.distance()+m.cfg.Linger, m.cfg.TokenTimeout/4)
}

// overstays reports whether another wait for acknowledgments would bring the rotation close to the token timeout. The
// token then leaves with the new packets, so that it travels while the sender waits anyway.
func (m *Machine) overstays(now time.Duration, b batch) bool {
	return m.awaitsAcks(b) && now+m.ackWait() > m.away.since+m.cfg.TokenTimeout*3/4
}
