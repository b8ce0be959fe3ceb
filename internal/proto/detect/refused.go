// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"net/netip"
	"time"

	"evensong/internal/proto/peers"
)

// When the process of a daemon ends, its host refuses the packets sent there, and the system informs the senders. That
// is only a hint: a firewall on the way can refuse packets to a living daemon, too. So this daemon sends a few probes
// to the member at once. If all are refused, it gathers without that member, and the others find the same. If the
// member sends a packet after all, its refusals do not count again.

// RefusalsOfDead is how many packets in a row must be refused.
const RefusalsOfDead = 3

// silence has the evidence that a daemon has ended or hangs.
type silence struct {
	refusals  int           // packets in a row that its host has refused
	misjudged bool          // it has sent a packet after a verdict by refusals
	silentAt  time.Duration // of the last verdict of a roll call; zero: there was none
	busyUntil time.Duration // until then, a roll call may have accused it because it had said packet.Busy
}

// ObserveRefusal records that the host at an address has refused a packet. It returns the daemon there, or nil if the
// refusal does not count. Unless that daemon has ended, the caller probes it again.
func (d *Detector) ObserveRefusal(at netip.AddrPort) (suspect *peers.Row, hasEnded bool) {
	for _, s := range d.table.Order {
		r := d.table.Rows[s]
		isThere := s != 0 && r.Addr == at && r.IsTrusted() && r.Usable()
		if !isThere || r.Refused || d.silences.Of(r).misjudged {
			continue
		}
		d.silences.Of(r).refusals++
		r.Refused = d.silences.Of(r).refusals >= RefusalsOfDead
		return r, r.Refused
	}
	return nil, false
}

// ObservePacket records that a packet of r has arrived. Call it before r.SpokeAt changes.
func (d *Detector) ObservePacket(r *peers.Row) {
	evidence := d.silences.Of(r)
	byRollCall := evidence.silentAt >= r.SpokeAt
	evidence.misjudged = evidence.misjudged || (r.Refused && !byRollCall)
	r.Refused, evidence.refusals = false, 0
}
