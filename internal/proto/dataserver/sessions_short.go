// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"time"

	"evensong/internal/proto/data"
)

// A client can ask for a short lease. The state has a bound for each session (data.ShortLease), and the other daemons
// end the session of a silent owner after that bound. So the owner never promises more than the bound:
//
//   - For a longer lease, it attaches the session again, and answers no KEEP meanwhile.
//   - For a shorter lease, it promises less at once. It lowers the bound when the longer promises have run out.

// leaseStep is the precision of short leases. It bounds the number of different ones, and of the updates that end them.
const leaseStep = 100 * time.Millisecond

// ShortestLeaseFor returns the shortest lease for a ring with this longest expected pause. It outlasts two pauses.
func ShortestLeaseFor(pause time.Duration) time.Duration {
	return max((2*pause + leaseStep - 1).Truncate(leaseStep), data.MinShortLease)
}

// A lowering is an update under way that lowers the bound of a session. It may take effect at any moment.
type lowering struct {
	since uint64 // position of the attachment for which it counts
	lease data.ShortLease
}

// shorten returns the permitted lease that is nearest to a client's wish.
func (m *Machine) shorten(wish time.Duration) time.Duration {
	return max(wish.Truncate(leaseStep), m.leases.shortest, data.MinShortLease)
}

// shortLeaseFor returns the lease for a client's wish. It is zero if the client gets the lease of all sessions.
func (m *Machine) shortLeaseFor(wish time.Duration) data.ShortLease {
	lease := m.shorten(wish)
	if wish == 0 || m.state == nil || m.state.Rules() < 4 || lease >= m.lease().Length {
		return 0
	}
	return data.ShortLease(lease)
}

// attach sends the update that a session needs for a lease, if there is one. It reports whether this daemon may promise
// that lease.
func (m *Machine) attach(now time.Duration, c *lease, wanted data.ShortLease, fx *Effects) bool {
	owner, since, _, _ := m.state.Session(c.client)
	inState := m.state.ShortLease(c.client)
	bound := inState
	if c.lowering.since == since {
		bound = c.lowering.lease
	}
	if owner != m.leases.owner || since == c.parted || wanted.Exceeds(bound) {
		m.sendAttach(c, wanted, 0, fx)
		return false
	}
	// c.until is later than each promise by a tenth of its length. So no promise has more than wanted left.
	if inState.Exceeds(wanted) && c.until <= now+later(time.Duration(wanted)) {
		c.lowering = lowering{since, wanted}
		m.sendAttach(c, wanted, since, fx)
	}
	return true
}

// sendAttach sends an attach, unless one is under way.
func (m *Machine) sendAttach(c *lease, wanted data.ShortLease, settled uint64, fx *Effects) {
	if c.attaching || !m.status.Commits {
		return
	}
	c.attaching = true
	if wanted == 0 {
		fx.Updates = append(fx.Updates, data.AppendAttach(nil, c.client, m.leases.owner))
	} else {
		fx.Updates = append(fx.Updates, data.AppendAttachShort(nil, c.client, m.leases.owner, wanted, settled))
	}
}

// idleUntil returns until when a connected client keeps its session without a KEEP, even if its lease is shorter.
func (c *lease) idleUntil() time.Duration {
	if c.wish != 0 {
		return c.heard + min(c.wish, idleTime)
	}
	return c.heard + idleTime
}
