// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"hash/crc32"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// change applies an operation to its object, which it finds or creates.
func (s *State) change(u *update.Parsed) Answer {
	o, outcome := s.find(u.Space, u.Object, u.Verb.Kind())
	if o == nil && u.Verb.Deletes() { // it needs no room
		if u.Version != 0 {
			return Answer{Outcome: update.Conflict}
		}
		return Answer{Outcome: update.Done}
	}
	if o == nil {
		o, outcome = s.create(u.Space, u.Object, u.Verb.Kind())
	}
	if outcome != update.Done {
		return Answer{Outcome: outcome, Value: s.frozen(u)}
	}
	return s.changeObject(o, u)
}

// changeObject applies an operation to an object that accepts it. A panic would happen in every daemon, at the same
// position. So it freezes only this object.
func (s *State) changeObject(o *object, u *update.Parsed) (a Answer) {
	defer func() {
		if p := recover(); p != nil {
			s.changes = s.changes[:0]
			s.freeze(o, p)
			a = Answer{Outcome: update.Frozen, Value: []byte(o.frozen)}
		}
	}()
	a = s.operateOn(o, u)
	s.dropIfEmpty(o)
	return a
}

// operateOn applies an operation that is about one object.
func (s *State) operateOn(o *object, u *update.Parsed) Answer {
	key := keyIn(o.kind, u.Object, u.Key)
	p := o.entries.Locate(key)
	if u.Verb == update.VerbPut && s.canOverwrite(o, p, key, u.Value) {
		s.overwrite(o, p, key, u.Value)
		return Answer{Outcome: update.Done, Version: s.at}
	}
	e := btree.Entry{Key: key, Value: u.Value, Version: s.at}
	old := o.entries.Get(p)
	if u.Verb == update.VerbAdd {
		e.Value = encodeCount(count(old.Value) + u.Delta)
	}
	switch {
	case (u.Verb == update.VerbSwap || u.Verb == update.VerbRemove) && old.Version != u.Version:
		return Answer{Outcome: update.Conflict, Version: old.Version}
	case u.Verb.Deletes():
		s.delete(o, e.Key, p, &old)
		return Answer{Outcome: update.Done}
	case !s.put(o, p, &old, &e):
		return Answer{Outcome: update.Full, Version: old.Version}
	case u.Verb == update.VerbAdd:
		return Answer{update.Done, s.at, e.Value}
	}
	return Answer{Outcome: update.Done, Version: s.at}
}

// find returns the object that an operation changes; nil: there is none. If the object refuses the operation, the
// outcome says why.
func (s *State) find(space, name []byte, kind update.Kind) (*object, update.Outcome) {
	o := s.lastObject
	if o == nil || o.name != string(name) || o.space.name != string(space) {
		o = s.spaces[string(space)].find(name, kind)
		if o == nil {
			return nil, update.Done
		}
		s.lastObject = o
	}
	return o, o.accepts(kind)
}

// create makes an object that find has not found.
func (s *State) create(space, name []byte, kind update.Kind) (*object, update.Outcome) {
	sp := s.spaces[string(space)]
	if sp == nil {
		sp = newSpace(string(space))
		if !s.grow(sp, sp.cost()) {
			return nil, update.Full
		}
		s.add(sp)
	}
	o := newObject(string(name), kind)
	if kind == update.Counter {
		o.name = ""
	}
	o.space = sp
	if !s.growObject(o, o.cost()) {
		s.dropSpaceIfEmpty(sp)
		return nil, update.Full
	}
	sp.add(o)
	return o, update.Done
}

func (s *State) add(sp *space) {
	s.spaces[sp.name] = sp
	s.names.insert(sp.name, sp)
}

// accepts returns Done if an object accepts operations of a kind, else the reason.
func (o *object) accepts(kind update.Kind) update.Outcome {
	switch {
	case o.frozen != "":
		return update.Frozen
	case o.kind != kind:
		return update.WrongKind
	}
	return update.Done
}

// dropIfEmpty deletes an object without content, and a space without objects. So unused names take no room, and the
// next operation can choose another kind.
func (s *State) dropIfEmpty(o *object) {
	s.countLock(o)
	if len(s.detached) > 0 {
		s.dropUnusedLeases() // before their space can go
	}
	sp := o.space
	if !o.isEmpty() || sp.objects[o.name] != o {
		return
	}
	s.lastObject = nil
	delete(sp.objects, o.name)
	sp.names.remove(o.name)
	s.growObject(o, -o.cost())
	s.dropSpaceIfEmpty(sp)
}

func (s *State) dropSpaceIfEmpty(sp *space) {
	if len(sp.objects) == 0 {
		delete(s.spaces, sp.name)
		s.names.remove(sp.name)
		s.grow(sp, -sp.cost())
	}
}

// changed notes the new entry of a key. Without a value, the key is gone.
func (s *State) changed(o *object, key, value []byte, version uint64) *Change {
	s.changes = append(s.changes, Change{})
	c := &s.changes[len(s.changes)-1]
	c.Space, c.Object, c.Kind, c.Key, c.Value, c.Version = o.space.name, o.name, o.kind, key, value, version
	if o.kind == update.Counter {
		c.Object, c.Key = string(key), nil
	}
	return c
}

// put gives a key another entry, if there is room. p is its place, and old the entry that is there.
func (s *State) put(o *object, p btree.Place, old, e *btree.Entry) bool {
	grows := o.sizeOf(e)
	if old.Version != 0 {
		grows -= o.sizeOf(old)
	}
	if !s.growObject(o, grows) {
		return false
	}
	if o.store != nil {
		s.recordPut(old, e)
	}
	s.untrack(o, old)
	s.entry = btree.AppendEntry(s.entry[:0], e)
	o.entries.Put(p, s.entry, s.snapshots)
	if e.Client != 0 {
		s.trackEphemeral(o, e)
	}
	if e.Lease != 0 {
		s.attachEntry(o, e)
	}
	c := s.changed(o, e.Key, e.Value, e.Version)
	c.Ephemeral, c.Mortal = e.Client != 0, !e.IsPermanent()
	return true
}

// canOverwrite reports whether a put can change an entry in place. The store must record each change.
func (s *State) canOverwrite(o *object, p btree.Place, key, value []byte) bool {
	return o.store == nil && p.CanOverwrite(key, value, s.at, s.snapshots)
}

// overwrite is put for an entry that canOverwrite has accepted. Sizes, sessions and leases stay as they are.
func (s *State) overwrite(o *object, p btree.Place, key, value []byte) {
	p.Overwrite(key, value, s.at)
	s.changed(o, key, value, s.at)
}

// untrack takes an entry that is about to go from its session or its lease.
func (s *State) untrack(o *object, old *btree.Entry) {
	if old.Client != 0 {
		s.untrackEphemeral(o, old)
	}
	if old.Lease != 0 {
		s.detachEntry(o, old)
	}
}

// delete removes a key, if it is there.
func (s *State) delete(o *object, key []byte, p btree.Place, old *btree.Entry) {
	if old.Version == 0 {
		return
	}
	s.retire(o, old, p.Ref(), btree.AloneBytes)
	o.entries.Remove(p, s.snapshots)
	s.changed(o, key, nil, s.at)
}

// retire prepares the delete of an entry, which the caller then removes from its leaf. The history copies the value if
// its length is at most copied. Otherwise the history shares the leaf's memory.
func (s *State) retire(o *object, old *btree.Entry, source btree.Ref, copied int) {
	s.growObject(o, -o.sizeOf(old))
	s.untrack(o, old)
	if o.store != nil {
		isPinned := len(old.Value) > copied
		if isPinned {
			source.Pin()
		}
		s.record(deleted, old.Key, old, isPinned)
	}
}

// deleteKey is delete for a caller that has not looked the key up.
func (s *State) deleteKey(o *object, key []byte) {
	p := o.entries.Find(key)
	old := o.entries.Get(p)
	s.delete(o, key, p, &old)
}

// expire deletes an entry whose session or lease has ended.
func (s *State) expire(o *object, key []byte) {
	if o.frozen != "" {
		return
	}
	defer func() {
		if p := recover(); p != nil {
			s.freeze(o, p)
			s.dropUnusedLeases()
		}
	}()
	s.deleteKey(o, key)
	s.dropIfEmpty(o)
	s.mix(uint64(crc32.ChecksumIEEE(key)))
}

// freeze stops an object that has failed. Its entries stay even when their sessions or leases end.
func (s *State) freeze(o *object, reason any) {
	o.frozen = fmt.Sprintf("update %d: %v", s.at, reason)
	o.entries.Repair(s.snapshots)
	s.countLock(o)
	s.untrackEphemerals(o)
	s.detachObject(o)
	if st := o.store; st != nil {
		st.restart(st.revision + 2) // its tables may be damaged, too; the gap cancels all watchers
	}
}

// frozen returns the reason why an object is frozen; nil: it is not.
func (s *State) frozen(u *update.Parsed) []byte {
	if u.Verb == update.VerbTransact {
		return s.frozenOf(u)
	}
	if o, _ := s.find(u.Space, u.Object, u.Verb.Kind()); o != nil && o.frozen != "" {
		return []byte(o.frozen)
	}
	return nil
}
