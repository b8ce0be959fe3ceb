// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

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

// Rotation is how long the token takes for a rotation in which no member holds it; zero: unknown.
func (m *Machine) Rotation() time.Duration { return max(m.away.shortest, m.away.busyRotation) }

// Retransmit is the time after which a member considers a datagram lost.
func (m *Machine) Retransmit() time.Duration { return m.cfg.TokenRetransmit }
