// SPDX-License-Identifier: Apache-2.0

package data

import (
	"time"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// No write keeps the lease of an entry. So a client that changes only the value asks for the remaining time, and puts
// the entry with that time on the condition of its version. A tick between the question and the put delays the
// deadline. If those delays added up, an entry with frequent updates would never end.
//
// Therefore the client marks the put with update.KeepMark, and the daemon remembers the original deadline for its next
// answer. That note affects no update, and is in no snapshot. A daemon that lacks it accepts one delay.

// mapKey names an entry in the space of a transaction.
type mapKey struct{ object, key string }

// noteCheck collects the entries that a transaction checks after an update.KeepMark.
func (s *State) noteCheck(k *update.ParsedCheck) {
	switch {
	case s.kept != nil:
		s.kept[mapKey{string(k.Object), string(k.Key)}] = true
	case string(k.Key) == update.KeepMark:
		s.kept = map[mapKey]bool{}
	}
}

// inheritEnd passes the original deadline of an entry on to its next lease, if the transaction has marked the entry.
func (s *State) inheritEnd(o *object, old *btree.Entry, next btree.LeaseID) {
	if next == 0 || old.Lease == 0 || !s.kept[mapKey{o.name, string(old.Key)}] {
		return
	}
	sp := o.space
	if sp.ends == nil {
		sp.ends = map[btree.LeaseID]uint64{}
	}
	sp.ends[next] = min(sp.end(old.Lease), sp.lease(next).deadline)
}

// end returns the deadline of a lease without the delays of updates.
func (t *leaseTables) end(id btree.LeaseID) uint64 {
	end, isInherited := t.ends[id]
	if isInherited {
		return end
	}
	return t.lease(id).deadline
}

// IsOwned reports whether an entry ends with a session, or with a lease that a client of etcd renews.
func (s *State) IsOwned(space, object, key string) bool {
	o := s.named(space, object)
	if o == nil {
		return false
	}
	e := o.entries.Get(o.entries.Find([]byte(key)))
	return e.Client != 0 || (e.Lease != 0 && o.space.lease(e.Lease).granted)
}

// KeepTTL returns the time to live with which a put keeps the end of an entry, and never brings it forward. It is zero
// if the entry's time is over, so that any put would prolong it. ok is false for an entry without a lease.
func (s *State) KeepTTL(space, object, key string) (ttl time.Duration, ok bool) {
	o := s.named(space, object)
	if o == nil || o.space.leases.Len() == 0 {
		return 0, false
	}
	id := o.entries.Get(o.entries.Find([]byte(key))).Lease
	if id == 0 {
		return 0, false
	}
	end := o.space.end(id)
	from := s.clock + min(s.stride(), leastStride) // the stride may shrink before the put
	if from >= end+tickMillis {
		return 0, true
	}
	return min(time.Duration(max(end, from+1)-from)*time.Millisecond, update.MaxTTL), true
}

// ScanPermanence is Scan for a copy, and also says whether only a write can end an entry.
func (s *State) ScanPermanence(space, object, from string, yield func(key, value []byte, version uint64, ok bool) bool) {
	s.scan(space, object, from, func(e btree.Entry) bool { return yield(e.Key, e.Value, e.Version, e.IsPermanent()) })
}
