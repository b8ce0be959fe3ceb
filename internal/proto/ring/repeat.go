// SPDX-License-Identifier: Apache-2.0

package ring

import "evensong/internal/proto/packet"

// AllowRepeaters lets new packets reach other segments through one member of each (docs/protocol/repeaters.md). It
// has no effect without acceleration, because members then request each packet that the token has overtaken.
func (m *Machine) AllowRepeaters() {
	if !m.noAccel {
		m.path.AllowRepeaters()
	}
}

// HandleOffer handles the offer of a repeater, or its acknowledgment.
func (m *Machine) HandleOffer(o packet.Offer, fx *Effects) {
	if m.phase != Lost {
		m.path.HandleOffer(o, &fx.Effects)
	}
}

// MaybeRepeat sends a packet of so many bytes to this member's segment if this member is its repeater, and reports
// whether it did. The packet has come directly from its originator, and HandleData has just stored it.
func (m *Machine) MaybeRepeat(d *packet.Data, bytes int, fx *Effects) bool {
	if !m.path.Repeats(int(d.Sender), bytes) || m.phase != Operational || d.Flags&packet.FlagRetransmit != 0 {
		return false
	}
	m.path.Repeat(m.Packet(d.Seq).Buf, &fx.Effects)
	return true
}
