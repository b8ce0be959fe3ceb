// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// An entry with a time to live has a lease. The lease belongs to the entry's space, and ends its entries when the
// clock of the state reaches its deadline: see clock.go. A lease that a put has made ends with its last entry.
//
// Four sorted tables have the leases. Snapshots have only the first one, from which Restore makes the others.
//
//	space.leases   id 8                         time to live 8 · deadline 8, in milliseconds · granted 1
//	space.leased   id 8 · object, name · key
//	space.due      deadline 8 · id 8
//	State.due      deadline 8 · id 8 · space, only for the first row of each space.due

// leaseCost is the cost of a lease beside the names in its tables. Each entry with a lease counts it.
const leaseCost = 96

func leaseKey(id btree.LeaseID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

// leaseIn returns the id with which a key of a table begins.
func leaseIn(key []byte) btree.LeaseID { return btree.LeaseID(binary.BigEndian.Uint64(key)) }

// leaseTables are the tables of one space.
type leaseTables struct {
	leases, leased, due btree.Table
	ends                map[btree.LeaseID]uint64 // see leases_keep.go
}

// lease is a row of space.leases.
type lease struct {
	ttl, deadline uint64
	granted       bool // it lasts without entries: see store_leases.go
}

// leaseBytes is the size of the value of that row.
const leaseBytes = 17

// leaseRef names a lease of any space.
type leaseRef struct {
	space *space
	id    btree.LeaseID
}

// lease returns a lease of the space; zero: there is none.
func (t *leaseTables) lease(id btree.LeaseID) lease {
	row := t.leases.Get(t.leases.Find(leaseKey(id)))
	if row.Version == 0 {
		return lease{}
	}
	return readLease(row.Value)
}

func readLease(b []byte) lease {
	return lease{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), b[16] != 0}
}

func dueKey(id btree.LeaseID, l lease) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, 16), l.deadline)
	return binary.BigEndian.AppendUint64(key, uint64(id))
}

func leasedKey(object string, e *btree.Entry) []byte {
	key := binary.BigEndian.AppendUint64(make([]byte, 0, 9+len(object)+len(e.Key)), uint64(e.Lease))
	return append(binfmt.AppendName(key, object), e.Key...)
}

// leasedEntry returns the names in a key of space.leased.
func leasedEntry(row []byte) (object, key []byte) {
	r := binfmt.Reader{Rest: row[8:]}
	object = r.Name()
	return object, r.Rest
}

// grant makes a lease for the entry that the caller puts next.
func (s *State) grant(sp *space, ttl uint64) btree.LeaseID {
	s.lastLease++
	for sp.lease(s.lastLease) != (lease{}) { // a client of the store has chosen this ID
		s.lastLease++
	}
	s.addLease(sp, s.lastLease, lease{ttl: ttl, deadline: s.deadline(ttl)})
	s.detached = append(s.detached, leaseRef{sp, s.lastLease}) // the put can fail
	return s.lastLease
}

func (s *State) addLease(sp *space, id btree.LeaseID, l lease) {
	s.putLease(&sp.leaseTables, id, l)
	s.listFirstDue(sp)
}

func (s *State) putLease(t *leaseTables, id btree.LeaseID, l lease) {
	row := [leaseBytes]byte{16: flags(l.granted)}
	binary.BigEndian.PutUint64(row[:], l.ttl)
	binary.BigEndian.PutUint64(row[8:], l.deadline)
	s.setRow(&t.leases, leaseKey(id), row[:])
	s.setRow(&t.due, dueKey(id, l), nil)
}

// listFirstDue updates State.due after a change of space.due.
func (s *State) listFirstDue(sp *space) {
	old := sp.firstDue
	first := sp.due.FirstKey()
	if first != nil && bytes.HasPrefix(old, first) {
		return
	}
	sp.firstDue = nil
	if first != nil {
		sp.firstDue = slices.Concat(first, []byte(sp.name))
		s.setRow(&s.due, sp.firstDue, nil)
	}
	if old != nil {
		s.deleteRow(&s.due, old)
	}
}

// setRow stores a row in a table.
func (s *State) setRow(table *btree.Table, key, value []byte) {
	s.entry = btree.AppendEntry(s.entry[:0], &btree.Entry{Key: key, Value: value, Version: 1})
	table.Put(table.Find(key), s.entry, s.snapshots)
}

// deleteRow removes a row from a table, if it is there.
func (s *State) deleteRow(table *btree.Table, key []byte) {
	p := table.Find(key)
	if p.Found() {
		table.Remove(p, s.snapshots)
	}
}

// attachEntry lets an entry end with its lease. The entries of a frozen object never end.
func (s *State) attachEntry(o *object, e *btree.Entry) {
	if o.frozen == "" {
		s.setRow(&o.space.leased, leasedKey(o.name, e), nil)
	}
}

// detachEntry takes an entry off its lease. The lease stays until dropUnusedLeases: a transaction may put the entry
// back.
func (s *State) detachEntry(o *object, e *btree.Entry) {
	s.deleteRow(&o.space.leased, leasedKey(o.name, e))
	s.detached = append(s.detached, leaseRef{o.space, e.Lease})
}

// detachObject takes all entries of an object off their leases without reading them.
func (s *State) detachObject(o *object) {
	o.space.leased.RemoveIf(s.snapshots, func(row btree.Entry) bool {
		object, _ := leasedEntry(row.Key)
		if string(object) != o.name {
			return false
		}
		s.detached = append(s.detached, leaseRef{o.space, leaseIn(row.Key)})
		return true
	})
}

// dropUnusedLeases deletes the leases whose last entry the update has taken.
func (s *State) dropUnusedLeases() {
	for _, r := range s.detached {
		l := r.space.lease(r.id)
		if l != (lease{}) && !l.granted && r.space.firstLeased(r.id) == nil {
			s.dropLease(r.space, r.id, l)
		}
	}
	clear(s.detached)
	s.detached = s.detached[:0]
	if cap(s.detached) > 2*update.MaxWrites {
		s.detached = nil
	}
}

func (s *State) dropLease(sp *space, id btree.LeaseID, l lease) {
	delete(sp.ends, id)
	s.deleteRow(&sp.leases, leaseKey(id))
	s.deleteRow(&sp.due, dueKey(id, l))
	s.listFirstDue(sp)
}

// firstLeased returns the first row of space.leased for a lease; nil: the lease has no entries.
func (sp *space) firstLeased(id btree.LeaseID) []byte {
	it := sp.leased.Seek(leaseKey(id))
	if !it.IsValid() || leaseIn(it.Key()) != id {
		return nil
	}
	return it.Key()
}

// dropLeasesIn is detachEntry and dropUnusedLeases for all entries in a range. It takes one pass over each table.
func (s *State) dropLeasesIn(sp *space, r *Range) {
	var used []btree.LeaseID // sorted
	sp.leased.RemoveIf(s.snapshots, func(row btree.Entry) bool {
		gone := r.contains(leasedEntry(row.Key))
		if !gone {
			used = append(used, leaseIn(row.Key))
		}
		return gone
	})
	unused := func(key []byte) bool {
		_, found := slices.BinarySearch(used, leaseIn(key))
		return !found && (sp.name != update.StoreSpace || !sp.lease(leaseIn(key)).granted)
	}
	maps.DeleteFunc(sp.ends, func(id btree.LeaseID, _ uint64) bool { return unused(leaseKey(id)) })
	sp.due.RemoveIf(s.snapshots, func(row btree.Entry) bool { return unused(row.Key[8:]) })
	s.listFirstDue(sp)
	sp.leases.RemoveIf(s.snapshots, func(row btree.Entry) bool { return unused(row.Key) })
}

// endLease deletes the entries of a lease, and with them the lease. It returns their number.
func (s *State) endLease(sp *space, id btree.LeaseID) (n int) {
	for row := sp.firstLeased(id); row != nil; row = sp.firstLeased(id) {
		row = bytes.Clone(row)
		s.deleteRow(&sp.leased, row) // the loop ends even if a fault has lost the entry
		s.detached = append(s.detached, leaseRef{sp, id})
		object, key := leasedEntry(row)
		s.expire(sp.objects[string(object)], key)
		n++
	}
	if l := sp.lease(id); l.granted {
		s.dropLease(sp, id, l)
		s.grow(sp, -leaseCost)
	}
	return n
}

// TTL returns the time that an entry of a map has left, rounded up to a stride; zero: it has no time to live.
func (s *State) TTL(space, object, key string) time.Duration {
	o := s.named(space, object)
	if o == nil || o.space.leases.Len() == 0 {
		return 0
	}
	return s.timeLeft(o.space.lease(o.entries.Get(o.entries.Find([]byte(key))).Lease))
}

// timeLeft is TTL for a lease, which may be zero.
func (s *State) timeLeft(l lease) time.Duration {
	if l == (lease{}) {
		return 0
	}
	left := max(l.deadline, s.clock+1) - s.clock // a due lease can wait for its turn
	return time.Duration(min(left, l.ttl)) * time.Millisecond
}

// HasTTL reports whether an entry that ScanLasting yields has a time to live.
func (s *State) HasTTL(space string) bool {
	sp := s.spaces[space]
	if sp == nil {
		return false
	}
	found := false
	sp.leased.From(nil, func(row btree.Entry) bool {
		object, _ := leasedEntry(row.Key)
		found = !update.IsRosterName(object)
		return !found
	})
	return found
}

func (w *writer) leases(sp *space) {
	w.uint64(uint64(sp.leases.Len()))
	w.entries(&sp.leases)
}

func (r *joined) leases(s *State, sp *space) bool {
	for n := range int(r.count()) {
		row := r.entry()
		if len(row.Key) != 8 || len(row.Value) != leaseBytes {
			return false
		}
		id, l := leaseIn(row.Key), readLease(row.Value)
		isImpossible := (l.granted && sp.name != update.StoreSpace) || (!l.granted && id > s.lastLease)
		if id == 0 || l.ttl == 0 || isImpossible {
			return false
		}
		s.addLease(sp, id, l)
		if sp.leases.Len() != n+1 {
			return false
		}
	}
	return true
}

// hasOnlyUsedLeases reports whether the leases of a space are exactly those of its entries, and granted ones.
func (sp *space) hasOnlyUsedLeases() bool {
	var used, all []btree.LeaseID
	sp.leased.From(nil, func(row btree.Entry) bool {
		used = append(used, leaseIn(row.Key))
		return true
	})
	sp.leases.From(nil, func(row btree.Entry) bool {
		all = append(all, leaseIn(row.Key))
		if readLease(row.Value).granted {
			used = append(used, leaseIn(row.Key))
		}
		return true
	})
	slices.Sort(used)
	return slices.Equal(slices.Compact(used), all)
}
