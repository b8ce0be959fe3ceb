// SPDX-License-Identifier: Apache-2.0

package update

import "time"

// Registration names a client in its operations, from its update "register" on; zero: none.
type Registration uint64

// Owner names the run of a daemon that keeps a client's session alive; zero: none.
type Owner uint64

// AppendRaiseReadBound appends an update that permits read leases of some length.
func AppendRaiseReadBound(b []byte, length time.Duration) []byte {
	return AppendLowerReadBound(b, length, 0)
}

// AppendLowerReadBound appends an update that replaces the bound with this Since, and no other. The leases from before
// that bound must have run out.
func AppendLowerReadBound(b []byte, length time.Duration, since Position) []byte {
	return AppendNumbers(b, VerbReadBound, uint64(length.Milliseconds()), uint64(since))
}

// AppendSessionLease sets the length of the lease, in whole milliseconds from MinLease to MaxLease.
func AppendSessionLease(b []byte, length time.Duration) []byte {
	return AppendNumbers(b, VerbSessionLease, uint64(length.Milliseconds()))
}

// AppendSettle says that no program counts on a lease from before since, unless the length has changed again.
func AppendSettle(b []byte, since uint64) []byte { return AppendNumbers(b, VerbSettle, since) }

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

// Millis returns the lease in milliseconds.
func (l ShortLease) Millis() uint64 { return uint64(time.Duration(l).Milliseconds()) }

// ShortLeaseOf converts milliseconds to a lease. A number out of range means the lease of all sessions.
func ShortLeaseOf(millis uint64) ShortLease {
	if millis < uint64(MinShortLease.Milliseconds()) || millis > uint64(MaxLease.Milliseconds()) {
		return 0
	}
	return ShortLease(time.Duration(millis) * time.Millisecond)
}

// AppendAttachShort is like AppendAttach for a session with a short lease, in whole milliseconds. If settled is the
// position of the session's last attach, the update says that no program counts on a longer lease.
func AppendAttachShort(b []byte, client Registration, owner Owner, lease ShortLease, settled uint64) []byte {
	return AppendNumbers(b, VerbAttachShort, uint64(client), uint64(owner), lease.Millis(), settled)
}

// AppendLostShort is like AppendLost, but ends only the sessions with at most this short lease.
func AppendLostShort(b []byte, owner Owner, aliveAt uint64, lease ShortLease) []byte {
	return AppendNumbers(b, VerbLostShort, uint64(owner), aliveAt, lease.Millis())
}
