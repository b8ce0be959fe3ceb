// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"slices"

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
	id := leaseID(x.Lease)
	switch {
	case x.Kind == 0:
		s.putLease(tables, id, lease{ttl: uint64(x.Granted.Milliseconds()), deadline: ttl, granted: true})
		return
	case ttl > 0:
		tables = &g.prepared.own
		id = leaseID(tables.leases.count + 1)
		s.putLease(tables, id, lease{ttl: ttl, deadline: ttl})
	case id == 0:
		return
	}
	s.setRow(&tables.leased, leasedKey(x.Object, &entry{key: x.Key, lease: id}), nil)
}

// freeIDs are the IDs that grant would choose, one after the other.
type freeIDs struct {
	last   leaseID   // the ID before the first free one
	before []leaseID // for each taken ID above last: the number of free IDs before it
}

// freeIDs returns the IDs for the entries of an import.
func (s *State) freeIDs(g *staging) freeIDs {
	from, _ := slices.BinarySearch(g.leases, s.lastLease+1)
	to, _ := slices.BinarySearch(g.leases, s.lastLease+1+leaseID(len(g.leases)+g.prepared.own.leases.count))
	f := freeIDs{last: s.lastLease}
	for i, taken := range g.leases[from:to] {
		f.before = append(f.before, taken-f.last-1-leaseID(i))
	}
	return f
}

// nth returns the nth free ID, counted from 1.
func (f freeIDs) nth(n leaseID) leaseID {
	skipped, _ := slices.BinarySearch(f.before, n)
	return f.last + n + leaseID(skipped)
}

// installLeases gives a space the leases of its import.
func (s *State) installLeases(sp *space, p *stagedLeases, ids freeIDs) {
	if p.granted.leases.count+p.own.leases.count == 0 {
		return
	}
	s.grow(sp, leaseCost*p.granted.leases.count)
	start := s.deadline(0)
	p.granted.renumber(start, func(id leaseID) leaseID { return id })
	p.own.renumber(start, ids.nth)
	for _, t := range []*leaseTables{&p.granted, &p.own} {
		sp.leases.merge(&t.leases, s.snapshots)
		sp.leased.merge(&t.leased, s.snapshots)
		sp.due.merge(&t.due, s.snapshots)
	}
	s.listFirstDue(sp)
}

// renumber adds start to all deadlines, and replaces all IDs. newID must keep their order. No snapshot may share the
// tables.
func (t *leaseTables) renumber(start uint64, newID func(leaseID) leaseID) {
	setID := func(b []byte) { binary.BigEndian.PutUint64(b, uint64(newID(leaseIn(b)))) }
	setDeadline := func(b []byte) { binary.BigEndian.PutUint64(b, start+binary.BigEndian.Uint64(b)) }
	for l := range t.leases.allLeaves {
		for i, end := range l.ends {
			setID(l.key(i))
			setDeadline(l.buf[end-leaseBytes+8:])
		}
	}
	for l := range t.leased.allLeaves {
		for i := range l.ends {
			setID(l.key(i))
		}
	}
	for l := range t.due.allLeaves {
		for i := range l.ends {
			setDeadline(l.key(i))
			setID(l.key(i)[8:])
		}
	}
}

// rosterLeases calls yield for each entry of a roster that has a lease. Such an entry stands in for a broken lock, and
// outlasts an import.
func (sp *space) rosterLeases(yield func(o *object, e *entry)) {
	for o := range sp.names.from("") {
		if !update.IsRoster(o.name) {
			continue
		}
		o.entries.from(nil, func(e entry) bool {
			if e.lease != 0 {
				yield(o, &e)
			}
			return true
		})
	}
}

// grants reports whether the import has a lease of the store with this ID.
func (g *staging) grants(id leaseID) bool {
	_, found := slices.BinarySearch(g.leases, id)
	return found
}

// emptyLeases deletes the leases of a space, except for those of rosters. It leaves their entries to the caller.
func (s *State) emptyLeases(sp *space, g *staging) {
	old := sp.leaseTables
	sp.leaseTables = leaseTables{}
	s.grow(sp, -leaseCost*old.grantedCount())
	sp.rosterLeases(func(o *object, e *entry) {
		if !g.grants(e.lease) {
			s.putLease(&sp.leaseTables, e.lease, old.lease(e.lease))
		}
		s.attachEntry(o, e)
	})
	s.listFirstDue(sp)
}

func (t *leaseTables) grantedCount() (n int) {
	for l := range t.leases.allLeaves {
		for _, end := range l.ends {
			n += int(l.buf[end-1])
		}
	}
	return n
}
