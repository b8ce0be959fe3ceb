// SPDX-License-Identifier: Apache-2.0

package data

import (
	"time"

	"evensong/internal/proto/update"
)

// The state has the length of the sessions' lease, so all daemons use the same one. A longer lease counts
// at once. A shorter one takes two updates, because programs still count on earlier promises:
//
//	lease   sets the length that daemons promise from here on
//	settle  says that the promises before that update have run out

// SessionLease is the lease of all sessions.
type SessionLease struct {
	Length  time.Duration // that a keepalive at this position gives
	Longest time.Duration // that a program may still count on; at least Length
	Since   uint64        // position of the last change of Length
}

// SessionLease returns the lease of all sessions.
func (s *State) SessionLease() SessionLease {
	if s.sessionLease == (SessionLease{}) {
		return SessionLease{Length: update.MinLease, Longest: update.MinLease}
	}
	return s.sessionLease
}

func (s *State) setSessionLease(millis uint64) {
	length, old := leaseOf(millis), s.SessionLease()
	if s.rules.hasSessionLease() && length != old.Length {
		s.sessionLease = SessionLease{Length: length, Longest: max(length, old.Longest), Since: s.at}
	}
}

func (s *State) settle(since uint64) {
	if since == s.sessionLease.Since {
		s.sessionLease.Longest = s.sessionLease.Length
	}
}

// leaseOf returns the permitted lease that is nearest to a number of milliseconds.
func leaseOf(millis uint64) time.Duration {
	return max(time.Duration(min(millis, uint64(update.MaxLease/time.Millisecond)))*time.Millisecond, update.MinLease)
}

func (w *writer) sessionLease(s *State) {
	l := s.SessionLease()
	w.uint64(uint64(l.Length.Milliseconds()))
	w.uint64(uint64(l.Longest.Milliseconds()))
	w.uint64(l.Since)
}

func (r *joined) sessionLease(s *State) {
	s.sessionLease = SessionLease{Length: leaseOf(r.uvarint()), Longest: leaseOf(r.uvarint()), Since: r.uvarint()}
	r.short = r.short || s.sessionLease.Longest < s.sessionLease.Length
}
