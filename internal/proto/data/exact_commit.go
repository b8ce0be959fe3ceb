// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// An exact import replaces all that its file could have. The rest stays: entries that end with a session, so that a
// held lock stays held, and state machines unless the file has those, too.

// outlastsImport reports whether an entry of a map stays: it ends with a session, or stands in for such an entry.
func (o *object) outlastsImport(e *btree.Entry) bool {
	return o.kind == update.Map && (e.Client != 0 || (e.Lease != 0 && update.IsRoster(o.name)))
}

// whyInUse returns why the commit would disturb data that stays; empty: it would not. The import may be nil.
func (s *State) whyInUse(g *staging) string {
	if g == nil || s.spaces[g.space] == nil {
		return ""
	}
	keepsMachine := !g.machines && s.Kind(g.space, update.StoreMap) == update.Log
	if g.revision != 0 && keepsMachine {
		return s.StoreObstacle()
	}
	sp := s.spaces[g.space]
	isTaken := false
	sp.rosterLeases(func(_ *object, e *btree.Entry) {
		isTaken = isTaken || (g.grants(e.Lease) && isOfRoster(sp.firstLeased(e.Lease)))
	})
	if isTaken {
		return "a broken lock uses the ID of an imported lease; try again when the lock has passed on"
	}
	checked := ""
	for _, b := range g.batches {
		for e := range b.all() {
			if e.Object == checked {
				continue
			}
			checked = e.Object
			o := sp.objects[e.Object]
			if o != nil && g.disturbs(o, e.Kind) {
				return s.Reader.Sprintf("the %v %q is in use, and the file has a %v of this name; "+
					"end its programs, and delete it with %s",
					o.kind, o.name, e.Kind, advice.Command(`"evensong kv delete"`))
			}
		}
	}
	return ""
}

// disturbs reports whether an object stays, and cannot take the file's entries of a kind.
func (g *staging) disturbs(o *object, kind update.Kind) bool {
	if o.kind == update.Log {
		return !g.machines
	}
	if kind == update.Map && !update.IsRoster(o.name) {
		return false
	}
	stays := o.store != nil
	o.entries.From(nil, func(e btree.Entry) bool {
		stays = stays || o.outlastsImport(&e)
		return !stays
	})
	return stays
}

// isOfRoster reports whether a row of space.leased is for the entry of a roster.
func isOfRoster(row []byte) bool {
	object, _ := leasedEntry(row)
	return update.IsRosterName(object)
}

// commitExact replaces a space. Copies begin again, and the store drops its history. A panic freezes the space's
// objects, so that no client takes them for the file.
func (s *State) commitExact(g *staging) (outcome update.Outcome) {
	s.dropStagings(func(other *staging) bool { return other == g })
	s.unlisted = &Range{Space: g.space}
	s.inTransaction = true // the import has reserved the room
	defer func() {
		s.inTransaction = false
		s.changes = s.changes[:0]
		p := recover()
		if p == nil {
			return
		}
		for _, o := range s.objectsIn(s.unlisted) {
			s.freeze(o, p)
		}
		outcome = update.Frozen
	}()
	var st *Store
	var old btree.Table // of the store
	if g.space == update.StoreSpace && s.store != nil {
		st = s.store
		old = st.keys.entries
	}
	s.emptySpace(g)
	if st == nil && g.revision != 0 {
		s.startStore()
		s.inTransaction = true // startStore has cleared it
		st = s.store
	}
	if st != nil {
		s.liftExact(g.revision)
		s.mix(uint64(st.revision))
	}
	ids := s.freeIDs(g)
	var expiring btree.LeaseID // counts the entries with a time to live
	for i, b := range g.batches {
		for e := range b.all() {
			if e.Kind == 0 {
				continue
			}
			if e.TTL > 0 {
				expiring++
				s.lastLease = ids.nth(expiring)
				e.Lease = int64(s.lastLease)
			}
			s.putExact(g.space, e, b.at, &old)
		}
		g.batches[i] = batch{} // frees its memory
	}
	sp := s.spaces[g.space]
	if sp != nil {
		sp.imported = s.at
		s.installLeases(sp, &g.prepared, ids)
	}
	return update.Done
}

// emptySpace deletes all that an import replaces, without changes and without records in the history.
func (s *State) emptySpace(g *staging) {
	sp := s.spaces[g.space]
	if sp == nil {
		return
	}
	s.emptyLeases(sp, g)
	for _, o := range s.objectsIn(&Range{Space: g.space}) {
		if o.kind == update.Log && !g.machines {
			continue
		}
		o.entries.RemoveIf(s.snapshots, func(e btree.Entry) bool {
			if o.outlastsImport(&e) {
				return false
			}
			s.growObject(o, -o.sizeOf(&e))
			if e.Client != 0 {
				s.untrackEphemeral(o, &e)
			}
			return true
		})
		s.dropIfEmpty(o)
	}
}

// putExact adds an entry of the batch with a version, but not its lease. old has the store's keys before the import.
func (s *State) putExact(space string, x *ExactEntry, version uint64, old *btree.Table) {
	o := s.lastObject
	if o == nil || o.name != x.Object || o.space.name != space {
		o, _ = s.find([]byte(space), []byte(x.Object), x.Kind)
	}
	if o == nil {
		o, _ = s.create([]byte(space), []byte(x.Object), x.Kind)
	}
	e := btree.Entry{Key: x.Key, Value: x.Value, Version: s.at, Lease: btree.LeaseID(x.Lease)}
	switch {
	case x.Kind == update.Counter:
		e.Key = []byte(x.Object)
	case x.Kind == update.Log && string(x.Key) == update.PositionKey(version):
		e.Version = version
	}
	if o.store != nil {
		e.Revisions = o.store.importedNumbers(x, old)
	}
	p := o.entries.FindLast(e.Key)
	ephemeral := o.entries.Get(p) // the file's entry takes its place, as a put would
	if p.Found() {
		s.growObject(o, -o.sizeOf(&ephemeral))
		s.untrack(o, &ephemeral)
	}
	s.growObject(o, o.sizeOf(&e))
	s.entry = btree.AppendEntry(s.entry[:0], &e)
	o.entries.Put(p, s.entry, s.snapshots)
	s.countLock(o)
}

// importedNumbers returns the revisions of an imported key. It keeps those of the file, unless the store has had
// another value with the same mod revision. A condition on that revision must fail.
func (st *Store) importedNumbers(x *ExactEntry, old *btree.Table) btree.Revisions {
	numbers := btree.Revisions{Create: cmp.Or(x.Create, st.revision), Mod: cmp.Or(x.Mod, st.revision), Puts: cmp.Or(x.Version, 1)}
	was := old.Get(old.Find(x.Key))
	if was.Version != 0 && etcdNumbers(was.Revisions).Mod == x.Mod && !bytes.Equal(was.Value, x.Value) {
		numbers.Mod = st.revision
	}
	return numbers
}
