// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"math"
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Clients of the store grant leases, which last without entries. They are leases of the store's space like those that
// a put with a time to live makes: see leases.go.

// A LeaseInfo describes a lease of the store.
type LeaseInfo struct {
	ID   int64
	TTL  time.Duration // zero: there is no such lease
	Left time.Duration // that it lives at least
}

// Lease returns a lease.
func (s *State) Lease(id int64) LeaseInfo {
	l := s.store.keys.space.lease(btree.LeaseID(id))
	counted := s.clock + s.lag() // the daemons may have counted this time already
	left := max(l.deadline, counted) - counted
	left = min(left, max(l.ttl, 1)-1) // and some time has passed since the renewal
	return LeaseInfo{ID: id, TTL: time.Duration(l.ttl) * time.Millisecond, Left: time.Duration(left) * time.Millisecond}
}

// Leases returns the IDs of all leases of the store.
func (s *State) Leases() (ids []int64) {
	s.store.keys.space.leases.From(nil, func(row btree.Entry) bool {
		ids = append(ids, int64(leaseIn(row.Key)))
		return true
	})
	return ids
}

// LeasedKeys returns the keys of the store that end with a lease, in their order.
func (s *State) LeasedKeys(id int64) (keys [][]byte) {
	s.store.keys.space.leased.From(leaseKey(btree.LeaseID(id)), func(row btree.Entry) bool {
		object, key := leasedEntry(row.Key)
		if leaseIn(row.Key) == btree.LeaseID(id) && string(object) == update.StoreMap {
			keys = append(keys, bytes.Clone(key))
		}
		return leaseIn(row.Key) == btree.LeaseID(id)
	})
	return keys
}

// grantLease makes a lease that lasts without entries. For the ID zero, it chooses one.
func (s *State) grantLease(id btree.LeaseID, ttl uint64, out *Result) error {
	sp := s.store.keys.space
	if id != 0 && sp.lease(id) != (lease{}) {
		return ErrLeaseExists
	}
	if s.bytes+leaseCost > s.limit {
		return ErrFull
	}
	for n := uint64(0); id == 0 || sp.lease(id) != (lease{}); n++ {
		id = btree.LeaseID(registrationOf(uint64(s.epoch)+n, s.at)) & math.MaxInt64
	}
	s.grow(sp, leaseCost)
	s.addLease(sp, id, lease{ttl: ttl, deadline: s.deadline(ttl), granted: true})
	out.Lease = int64(id)
	return nil
}

// renewLease gives a lease its whole time to live again, if it exists.
func (s *State) renewLease(id btree.LeaseID) {
	sp := s.store.keys.space
	l := sp.lease(id)
	if l != (lease{}) && l.deadline != s.deadline(l.ttl) {
		s.deleteRow(&sp.due, dueKey(id, l))
		l.deadline = s.deadline(l.ttl)
		s.addLease(sp, id, l)
	}
}

// revokeLease ends a lease with its keys.
func (s *State) revokeLease(id btree.LeaseID) error {
	sp := s.store.keys.space
	if sp.lease(id) == (lease{}) {
		return ErrNoLease
	}
	s.endLease(sp, id)
	return nil
}
