// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"

	"evensong/internal/proto/update"
)

// A session can have a short lease. The state then promises that no program counts on this session for
// longer than that lease after the owner's last keepalive. Two updates use it:
//
//	attach short  attaches a session, and names the lease that its owner wants to give
//	lost short    ends the sessions of a silent owner whose short leases are over, and no others
//
// A program may still count on a longer lease from before an attach. So an attach never lowers the lease, unless it
// names the session's previous attach. The owner sends such an update when the longer leases have run out.

// ShortLease returns the short lease of a client's session.
func (s *State) ShortLease(client update.Registration) update.ShortLease {
	if c := s.table.rows[client]; c != nil {
		return c.lease
	}
	return 0
}

// ShortestLease returns the shortest lease among the sessions of an owner.
func (s *State) ShortestLease(id update.Owner) update.ShortLease {
	h := s.owners[id]
	if h == nil || len(h.leases) == 0 {
		return 0
	}
	shortest := update.ShortLease(math.MaxInt64)
	for lease := range h.leases {
		shortest = min(shortest, lease)
	}
	return shortest
}

// attachShort applies the update of AppendAttachShort.
func (s *State) attachShort(client update.Registration, id update.Owner, lease update.ShortLease, settled uint64) {
	c := s.table.rows[client]
	if c == nil {
		return
	}
	hasPromises := c.owner != 0 && c.owner != c.standIn() && c.since != settled
	if hasPromises && c.lease.Exceeds(lease) {
		lease = c.lease
	}
	s.attach(client, id, lease)
}

// lostShort applies the update of AppendLostShort.
func (s *State) lostShort(id update.Owner, aliveAt uint64, lease update.ShortLease) {
	h := s.owners[id]
	if h == nil || h.aliveAt > aliveAt || lease == 0 {
		return
	}
	s.endSessions(func(c *client) bool { return c.owner == id && !c.lease.Exceeds(lease) })
	s.lastKeepalive = s.at // the daemons must look for the next longer lease
}

// count adds a session to the counts of an owner. With sign -1, it removes the session.
func (h *owner) count(lease update.ShortLease, sign int) {
	h.clients += sign
	if lease == 0 {
		return
	}
	if h.leases == nil {
		h.leases = map[update.ShortLease]int{}
	}
	h.leases[lease] += sign
	if h.leases[lease] == 0 {
		delete(h.leases, lease)
	}
}
