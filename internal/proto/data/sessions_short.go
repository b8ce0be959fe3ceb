// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"
	"time"
)

// With rules 4, a session can have a short lease. The state then promises that no program counts on this session for
// longer than that lease after the owner's last keepalive. Two updates use it:
//
//	attach short  attaches a session, and names the lease that its owner wants to give
//	lost short    ends the sessions of a silent owner whose short leases are over, and no others
//
// A program may still count on a longer lease from before an attach. So an attach never lowers the lease, unless it
// names the session's previous attach. The owner sends such an update when the longer leases have run out.

// MinShortLease is the shortest lease that a program can ask for.
const MinShortLease = time.Second

// A ShortLease is the length of one session's lease. Zero means the lease of all sessions, which is the longest.
type ShortLease time.Duration

// Exceeds reports whether l is longer than other.
func (l ShortLease) Exceeds(other ShortLease) bool { return other != 0 && (l == 0 || l > other) }

// Within returns the length of l, given the lease of all sessions.
func (l ShortLease) Within(all time.Duration) time.Duration {
	if l == 0 {
		return all
	}
	return min(time.Duration(l), all)
}

func (l ShortLease) millis() uint64 { return uint64(time.Duration(l).Milliseconds()) }

// shortLeaseOf converts milliseconds to a lease. A number out of range means the lease of all sessions.
func shortLeaseOf(millis uint64) ShortLease {
	if millis < uint64(MinShortLease.Milliseconds()) || millis > uint64(MaxLease.Milliseconds()) {
		return 0
	}
	return ShortLease(time.Duration(millis) * time.Millisecond)
}

// AppendAttachShort is like AppendAttach for a session with a short lease, in whole milliseconds. If settled is the
// position of the session's last attach, the update says that no program counts on a longer lease.
func AppendAttachShort(b []byte, client Registration, owner Owner, lease ShortLease, settled uint64) []byte {
	return appendNumbers(b, verbAttachShort, uint64(client), uint64(owner), lease.millis(), settled)
}

// AppendLostShort is like AppendLost, but ends only the sessions with at most this short lease.
func AppendLostShort(b []byte, owner Owner, aliveAt uint64, lease ShortLease) []byte {
	return appendNumbers(b, verbLostShort, uint64(owner), aliveAt, lease.millis())
}

// ShortLease returns the short lease of a client's session.
func (s *State) ShortLease(client Registration) ShortLease {
	if c := s.table.rows[client]; c != nil {
		return c.lease
	}
	return 0
}

// ShortestLease returns the shortest lease among the sessions of an owner.
func (s *State) ShortestLease(id Owner) ShortLease {
	h := s.owners[id]
	if h == nil || len(h.leases) == 0 {
		return 0
	}
	shortest := ShortLease(math.MaxInt64)
	for lease := range h.leases {
		shortest = min(shortest, lease)
	}
	return shortest
}

// attachShort applies the update of AppendAttachShort.
func (s *State) attachShort(client Registration, id Owner, lease ShortLease, settled uint64) {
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
func (s *State) lostShort(id Owner, aliveAt uint64, lease ShortLease) {
	h := s.owners[id]
	if h == nil || h.aliveAt > aliveAt || lease == 0 {
		return
	}
	s.endSessions(func(c *client) bool { return c.owner == id && !c.lease.Exceeds(lease) })
	s.lastKeepalive = s.at // the daemons must look for the next longer lease
}

// count adds a session to the counts of an owner. With sign -1, it removes the session.
func (h *owner) count(lease ShortLease, sign int) {
	h.clients += sign
	if lease == 0 {
		return
	}
	if h.leases == nil {
		h.leases = map[ShortLease]int{}
	}
	h.leases[lease] += sign
	if h.leases[lease] == 0 {
		delete(h.leases, lease)
	}
}
