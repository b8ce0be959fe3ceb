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

// Lease is the lease of all sessions.
type Lease struct {
	Length  time.Duration // that a keepalive at this position gives
	Longest time.Duration // that a program may still count on; at least Length
	Since   uint64        // position of the last change of Length
}

// AppendLease sets the length of the lease, in whole milliseconds from MinLease to MaxLease. With rules 1 it changes
// nothing.
func AppendLease(b []byte, length time.Duration) []byte {
	return appendNumbers(b, verbLease, uint64(length.Milliseconds()))
}

// AppendSettle says that no program counts on a lease from before since, unless the length has changed again.
func AppendSettle(b []byte, since uint64) []byte { return appendNumbers(b, verbSettle, since) }

// Lease returns the lease of all sessions.
func (s *State) Lease() Lease {
	if s.lease == (Lease{}) {
		return Lease{Length: MinLease, Longest: MinLease}
	}
	return s.lease
}

func (s *State) setLease(millis uint64) {
	length, old := leaseOf(millis), s.Lease()
	if s.rules >= 2 && length != old.Length {
		s.lease = Lease{Length: length, Longest: max(length, old.Longest), Since: s.at}
	}
}

func (s *State) settle(since uint64) {
	if since == s.lease.Since {
		s.lease.Longest = s.lease.Length
	}
}

// leaseOf returns the permitted lease that is nearest to a number of milliseconds.
func leaseOf(millis uint64) time.Duration {
	return max(time.Duration(min(millis, uint64(MaxLease/time.Millisecond)))*time.Millisecond, MinLease)
}

func (w *writer) lease(s *State) {
	l := s.Lease()
	w.uint64(uint64(l.Length.Milliseconds()))
	w.uint64(uint64(l.Longest.Milliseconds()))
	w.uint64(l.Since)
}

func (r *joined) lease(s *State) {
	s.lease = Lease{Length: leaseOf(r.uvarint()), Longest: leaseOf(r.uvarint()), Since: r.uvarint()}
	r.short = r.short || s.lease.Longest < s.lease.Length
}
