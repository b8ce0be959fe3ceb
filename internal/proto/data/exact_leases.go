// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Sorting many leases into their tables takes seconds, and all updates would wait for it. So each batch of an exact
// import sorts its own leases into tables beside the space. Only the commit knows the clock, and the IDs for entries
// with a time to live. It writes these numbers into the rows, which keep their order. Snapshots lack these tables,
// because Restore makes them from the batches.

// stagedLeases are the leases of an exact import. Their deadlines count from zero.
type stagedLeases struct {
	granted leaseTables // the leases of the store
	own     leaseTables // the leases of entries with a time to live. Their IDs count from 1
}

// prepareLease adds the lease of an entry to the tables, if it has one.
func (s *State) prepareLease(g *staging, x *ExactEntry) {
	ttl := uint64(x.TTL.Milliseconds())
	tables := &g.prepared.granted
	id := btree.LeaseID(x.Lease)
	switch {
	case x.Kind == 0:
		s.putLease(tables, id, lease{ttl: uint64(x.Granted.Milliseconds()), deadline: ttl, granted: true})
		return
	case ttl > 0:
		tables = &g.prepared.own
		id = btree.LeaseID(tables.leases.Len() + 1)
		s.putLease(tables, id, lease{ttl: ttl, deadline: ttl})
	case id == 0:
		return
	}
	s.setRow(&tables.leased, leasedKey(x.Object, &btree.Entry{Key: x.Key, Lease: id}), nil)
}

// freeIDs are the IDs that grant would choose, one after the other.
type freeIDs struct {
	last   btree.LeaseID   // the ID before the first free one
	before []btree.LeaseID // for each taken ID above last: the number of free IDs before it
}

// freeIDs returns the IDs for the entries of an import.
func (s *State) freeIDs(g *staging) freeIDs {
	from, _ := slices.BinarySearch(g.leases, s.lastLease+1)
	to, _ := slices.BinarySearch(g.leases, s.lastLease+1+btree.LeaseID(len(g.leases)+g.prepared.own.leases.Len()))
	f := freeIDs{last: s.lastLease}
	for i, taken := range g.leases[from:to] {
		f.before = append(f.before, taken-f.last-1-btree.LeaseID(i))
	}
	return f
}

// nth returns the nth free ID, counted from 1.
func (f freeIDs) nth(n btree.LeaseID) btree.LeaseID {
	skipped, _ := slices.BinarySearch(f.before, n)
	return f.last + n + btree.LeaseID(skipped)
}

// installLeases gives a space the leases of its import.
func (s *State) installLeases(sp *space, p *stagedLeases, ids freeIDs) {
	if p.granted.leases.Len()+p.own.leases.Len() == 0 {
		return
	}
	s.grow(sp, leaseCost*p.granted.leases.Len())
	start := s.deadline(0)
	p.granted.renumber(start, func(id btree.LeaseID) btree.LeaseID { return id })
	p.own.renumber(start, ids.nth)
	for _, t := range []*leaseTables{&p.granted, &p.own} {
		sp.leases.Merge(&t.leases, s.snapshots)
		sp.leased.Merge(&t.leased, s.snapshots)
		sp.due.Merge(&t.due, s.snapshots)
	}
	s.listFirstDue(sp)
}

// renumber adds start to all deadlines, and replaces all IDs. newID must keep their order. No snapshot may share the
// tables.
func (t *leaseTables) renumber(start uint64, newID func(btree.LeaseID) btree.LeaseID) {
	setID := func(b []byte) { binary.BigEndian.PutUint64(b, uint64(newID(leaseIn(b)))) }
	setDeadline := func(b []byte) { binary.BigEndian.PutUint64(b, start+binary.BigEndian.Uint64(b)) }
	t.leases.Raw(func(key, row []byte) {
		setID(key)
		setDeadline(row[len(row)-leaseBytes+8:])
	})
	t.leased.Raw(func(key, _ []byte) { setID(key) })
	t.due.Raw(func(key, _ []byte) {
		setDeadline(key)
		setID(key[8:])
	})
}

// rosterLeases calls yield for each entry of a roster that has a lease. Such an entry stands in for a broken lock, and
// outlasts an import.
func (sp *space) rosterLeases(yield func(o *object, e *btree.Entry)) {
	for o := range sp.names.from("") {
		if !update.IsRoster(o.name) {
			continue
		}
		o.entries.From(nil, func(e btree.Entry) bool {
			if e.Lease != 0 {
				yield(o, &e)
			}
			return true
		})
	}
}

// grants reports whether the import has a lease of the store with this ID.
func (g *staging) grants(id btree.LeaseID) bool {
	_, found := slices.BinarySearch(g.leases, id)
	return found
}

// emptyLeases deletes the leases of a space, except for those of rosters. It leaves their entries to the caller.
func (s *State) emptyLeases(sp *space, g *staging) {
	old := sp.leaseTables
	sp.leaseTables = leaseTables{}
	s.grow(sp, -leaseCost*old.grantedCount())
	sp.rosterLeases(func(o *object, e *btree.Entry) {
		if !g.grants(e.Lease) {
			s.putLease(&sp.leaseTables, e.Lease, old.lease(e.Lease))
		}
		s.attachEntry(o, e)
	})
	s.listFirstDue(sp)
}

func (t *leaseTables) grantedCount() (n int) {
	t.leases.Raw(func(_, row []byte) { n += int(row[len(row)-1]) })
	return n
}
