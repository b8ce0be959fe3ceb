// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// SendDirect sends a packet outside the order to a member, or to all other members if to is negative.
func (m *Machine) SendDirect(to int, d evs.Direct, fx *Effects) {
	addrs := m.others
	if to >= 0 {
		addrs = m.addrs[to : to+1]
	}
	d.Sender = uint16(m.me)
	b := packet.AppendDirect(make([]byte, packet.HeaderSize, packet.HeaderSize+packet.DirectSize), d)
	m.sealer.Seal(b, packet.KindDirect)
	fx.Sends = append(fx.Sends, packet.Send{To: addrs, Bytes: b, Kind: packet.KindDirect})
}

// Me is the index of this member.
func (m *Machine) Me() int { return m.me }
