// SPDX-License-Identifier: Apache-2.0

package data

import "time"

// With rules 2, the state has the length of the sessions' lease, so all daemons use the same one. A longer lease counts
// at once. A shorter one takes two updates, because programs still count on earlier promises:
//
//	lease   sets the length that daemons promise from here on
//	settle  says that the promises before that update have run out

const (
	// MinLease is the shortest lease, and the only one of rules 1.
	MinLease = 3 * time.Second
	// MaxLease is the longest lease.
	MaxLease = 24 * time.Hour
)

// SessionLease is the lease of all sessions.
type SessionLease struct {
	Length  time.Duration // that a keepalive at this position gives
	Longest time.Duration // that a program may still count on; at least Length
	Since   uint64        // position of the last change of Length
}

// AppendSessionLease sets the length of the lease, in whole milliseconds from MinLease to MaxLease. With rules 1 it
// changes nothing.
func AppendSessionLease(b []byte, length time.Duration) []byte {
	return appendNumbers(b, verbSessionLease, uint64(length.Milliseconds()))
}

// AppendSettle says that no program counts on a lease from before since, unless the length has changed again.
func AppendSettle(b []byte, since uint64) []byte { return appendNumbers(b, verbSettle, since) }

// SessionLease returns the lease of all sessions.
func (s *State) SessionLease() SessionLease {
	if s.sessionLease == (SessionLease{}) {
		return SessionLease{Length: MinLease, Longest: MinLease}
	}
	return s.sessionLease
}

func (s *State) setSessionLease(millis uint64) {
	length, old := leaseOf(millis), s.SessionLease()
	if s.rules >= 2 && length != old.Length {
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
	return max(time.Duration(min(millis, uint64(MaxLease/time.Millisecond)))*time.Millisecond, MinLease)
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
