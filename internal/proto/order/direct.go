// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// SendDirect sends a packet outside the order to a member of the current ring, or to all other members if to is
// negative. It drops a packet of an earlier ring.
func (m *Machine) SendDirect(to int, d evs.Direct, fx *Effects) {
	if d.Ring == m.conf.ID.New {
		m.ring.SendDirect(to, d, &m.rfx)
		m.ringEffects(m.now, m.ring, fx)
	}
}

// Retransmit is the time after which a datagram of the current ring counts as lost.
func (m *Machine) Retransmit() time.Duration { return m.ring.Retransmit() }

// handleDirect takes a direct packet of a member. Those of replicas go to the owner.
func (m *Machine) handleDirect(now time.Duration, h *packet.Header, body []byte, fx *Effects) {
	d, err := packet.ParseDirect(body)
	if err != nil {
		m.drop(DropPacket)
		return
	}
	switch {
	case m.ringOf(d.Ring, int(d.Sender), h.Sender) == nil:
	case d.Verb == evs.VerbCall || d.Verb == evs.VerbHere:
		m.handleRoll(now, d, fx)
	default:
		fx.Directs = append(fx.Directs, d)
	}
}
