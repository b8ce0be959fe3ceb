// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"time"

	"evensong/internal/proto/packet"
)

// When the process of a daemon ends, its host refuses the packets sent there, and the system informs the senders. That
// is only a hint: a firewall on the way can refuse packets to a living daemon, too. So this daemon sends a few probes
// to the member at once. If all are refused, it gathers without that member, and the others find the same. If the
// member sends a packet after all, its refusals do not count again.

// refusalsOfDead is how many packets in a row must be refused.
const refusalsOfDead = 3

// HandleRefused reports that the host at an address has refused a packet.
func (m *Machine) HandleRefused(now time.Duration, at netip.AddrPort, fx *Effects) {
	if m.state == StateStarting || m.state == StateLeaving || m.state == StateLeft {
		return
	}
	at = unmap(at)
	for _, s := range m.order {
		r := m.rows[s]
		if s == 0 || r.addr != at || !m.trusts(r) || !r.usable() || r.refused || r.misjudged {
			continue
		}
		if r.refusals++; r.refusals < refusalsOfDead {
			m.refreshSelf(now)
			b := m.encodeProbe(now, []int{0, s}, m.rows[0].version-1)
			fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{r.addr}, Bytes: b, Kind: packet.KindProbe})
			return
		}
		r.refused = true
		m.refreshSelf(now)
		m.review(now, r, false, fx)
		return
	}
}

// speaks records that a packet of r has arrived.
func (r *row) speaks() {
	byRollCall := r.silentAt >= r.spokeAt
	r.misjudged = r.misjudged || (r.refused && !byRollCall)
	r.refused, r.refusals = false, 0
}
