// SPDX-License-Identifier: Apache-2.0

package order

import "evensong/internal/proto/packet"

// handleOffer passes the offer of a repeater, or its acknowledgment, to its ring.
func (m *Machine) handleOffer(h *packet.Header, body []byte, fx *Effects) {
	o, err := packet.ParseOffer(body)
	if err != nil {
		m.drop(DropPacket)
		return
	}
	if r := m.ringOf(o.Ring, int(o.Sender), h.Sender); r != nil {
		r.HandleOffer(o, &m.rfx)
		m.ringEffects(m.now, r, fx)
	}
}

// maybeRepeat lets the current ring repeat a new packet of so many bytes. A repeated packet has the outer header of its
// repeater, so no member repeats it again.
func (m *Machine) maybeRepeat(h *packet.Header, d *packet.Data, bytes int, fx *Effects) {
	isFromOriginator := h.Sender == m.conf.Members[d.Sender].Inc
	if isFromOriginator && m.ring.MaybeRepeat(d, bytes, &m.rfx) {
		m.ringEffects(m.now, m.ring, fx)
	}
}
