// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"fmt"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// undo has the data that a write of a transaction has replaced: an entry, or a whole object.
type undo struct {
	object *object
	key    []byte
	entry  []byte  // encoded; nil: there was none
	was    *object // not nil: the log as it was, without size bytes that went
	size   int
}

// transact makes all writes of a transaction if all of its checks hold. Otherwise it changes nothing. A panic freezes
// the object that it comes from. puts has the writes if they are plain, and is nil otherwise.
func (s *State) transact(u *update.Parsed, c *client, puts *plainPuts) (a Answer) {
	var o *object // that a step works on
	before, anyEphemeral := s.bytes, len(c.ephemerals) > 0
	s.inTransaction = true
	s.machineGrowth = 0
	defer func() {
		if p := recover(); p != nil {
			if o == nil {
				panic(p)
			}
			s.freeze(o, p)
			a = Answer{Outcome: update.Frozen, Value: s.frozenOf(u)}
		}
		if a.Outcome != update.Done {
			s.rollBack()
		}
		if o != nil {
			s.dropIfEmpty(o) // it may be new and empty
		}
		s.tidyAll()
		s.inTransaction, s.kept = false, nil
	}()
	r := binfmt.Reader{Rest: u.Value}
	a = s.check(u, &r, &o)
	if a.Outcome == update.Done && puts != nil && s.overwriteAll(u, puts, &o) {
		return Answer{Outcome: update.Done, Version: s.at}
	}
	if a.Outcome == update.Done {
		a = s.writeAll(u, &r, &o, c)
	}
	switch {
	case a.Outcome != update.Done:
		return a
	case !r.Done():
		return Answer{Outcome: update.Invalid}
	case !s.admits(u, s.bytes-before):
		return Answer{Outcome: update.Full}
	case !anyEphemeral && len(c.ephemerals) > 0:
		// An update that is about to end the session does not know these ephemeral entries.
		s.attach(c.registration, cmp.Or(c.owner, c.standIn()), c.lease)
	}
	a.Version = s.at
	return a
}

// check reports whether all checks of a transaction hold. o is the present object.
func (s *State) check(u *update.Parsed, r *binfmt.Reader, o **object) Answer {
	checks := r.Uint16()
	if checks > update.MaxChecks {
		return Answer{Outcome: update.Invalid}
	}
	for range checks {
		k := update.ReadCheck(r)
		if r.Short || !k.IsValid() {
			return Answer{Outcome: update.Invalid}
		}
		s.noteCheck(&k)
		var out update.Outcome
		*o, out = s.find(u.Space, k.Object, k.Kind)
		if out != update.Done {
			return Answer{Outcome: out, Value: s.frozenOf(u)}
		}
		version := uint64(0)
		if *o != nil {
			version = (*o).entries.Get((*o).entries.Locate(keyIn(k.Kind, k.Object, k.Key))).Version
		}
		if version != k.Version {
			return Answer{Outcome: update.Conflict, Version: s.at}
		}
	}
	return Answer{Outcome: update.Done}
}

// writeAll makes all writes of a transaction. o is the object that it works on.
func (s *State) writeAll(u *update.Parsed, r *binfmt.Reader, o **object, c *client) Answer {
	writes := r.Uint16()
	if writes > update.MaxWrites {
		return Answer{Outcome: update.Invalid}
	}
	for range writes {
		var w update.ParsedWrite
		w.Read(r)
		if r.Short || !w.IsValid() || !s.rules.acceptsWrite(&w) {
			return Answer{Outcome: update.Invalid}
		}
		if (w.Do == update.WriteDeleteRange || w.Do == update.WriteBreak) && (writes > 1 || !r.Done()) {
			return Answer{Outcome: update.Invalid}
		}
		if w.Do == update.WriteDeleteRange {
			return s.deleteRange(rangeOf(u, &w), o)
		}
		out := update.Done
		if *o == nil || !(*o).is(w.Kind, w.Object) { // most writes are in the same map as the one before
			*o, out = s.find(u.Space, w.Object, w.Kind)
			if *o == nil {
				if w.Do.Deletes() {
					continue
				}
				*o, out = s.create(u.Space, w.Object, w.Kind)
			}
		}
		if out == update.Done {
			out = s.write(*o, &w, c)
		}
		if out != update.Done {
			return Answer{Outcome: out, Value: s.frozenOf(u)}
		}
	}
	return Answer{Outcome: update.Done}
}

// write makes one write of a transaction.
func (s *State) write(o *object, w *update.ParsedWrite, c *client) update.Outcome {
	key := keyIn(w.Kind, w.Object, w.Key)
	p := btree.Place{}
	lease := btree.LeaseID(0)
	switch w.Do {
	case update.WriteTrim:
		s.trim(o, w.Key, w.End)
		return update.Done
	case update.WriteBreak:
		s.breakEntry(o, w.Key)
		return update.Done
	case update.WriteAppend:
		key = update.AppendPositionKey(s.positionKey[:0], s.at)
		p = o.entries.FindLast(key)
	case update.WriteExpiring:
		lease = s.grant(o.space, w.TTL)
		fallthrough
	case update.WritePut, update.WriteEphemeral, update.WriteDelete, update.WriteAdd, update.WriteRestore,
		update.WriteDeleteRange:
		p = o.entries.Locate(key)
	}
	small := len(key)+len(w.Value) <= btree.CopiedBytes/2 // so remember copies the old entry
	if w.Do == update.WritePut && small && s.canOverwrite(o, p, key, w.Value) {
		s.remember(o, key, p)
		s.overwrite(o, p, key, w.Value)
		return update.Done
	}
	e := btree.Entry{Key: key, Value: w.Value, Version: s.at, Lease: lease}
	if w.Do == update.WriteEphemeral {
		e.Client = c.registration
	}
	old := o.entries.Get(p)
	if w.Do == update.WriteAdd {
		e.Value = encodeCount(count(old.Value) + w.Delta)
	}
	switch {
	case old.Version == s.at:
		return update.Invalid // a second write of the key would give clients two values of one version
	case w.Do == update.WriteEphemeral && old.Client != c.registration && s.isAtEphemeralLimit(c):
		return update.TooManyEphemerals
	}
	s.inheritEnd(o, &old, lease)
	s.remember(o, e.Key, p)
	if w.Do == update.WriteDelete {
		s.delete(o, e.Key, p, &old)
	} else {
		s.put(o, p, &old, &e)
	}
	return update.Done
}

// remember keeps the entry with a key for undo.
func (s *State) remember(o *object, key []byte, p btree.Place) {
	var old []byte
	if p.Found() {
		old, s.memory = o.entries.Keep(p, s.memory)
	}
	s.undo = append(s.undo, undo{})
	u := &s.undo[len(s.undo)-1]
	u.object, u.key, u.entry = o, key, old
}

// trim removes the keys of a log from one up to another. Copies get the range, and each ephemeral key.
func (s *State) trim(o *object, from, end []byte) {
	size := 0
	var keys [][]byte
	o.entries.From(from, func(e btree.Entry) bool {
		if bytes.Compare(e.Key, end) >= 0 {
			return false
		}
		s.meter.count()
		size += o.sizeOf(&e)
		if e.Client != 0 {
			keys = append(keys, bytes.Clone(e.Key))
			size -= o.sizeOf(&e)
		}
		return true
	})
	for _, key := range keys {
		p := o.entries.Find(key)
		old := o.entries.Get(p)
		s.remember(o, key, p)
		s.delete(o, key, p, &old)
	}
	if size == 0 {
		return
	}
	was := &object{entries: o.entries.Clone()}
	s.snapshots++ // later writes copy the entries that both objects share
	s.undo = append(s.undo, undo{object: o, was: was, size: size})
	s.growObject(o, -size)
	o.entries.Cut(from, end, s.snapshots)
	s.changes = append(s.changes, Change{Space: o.space.name, Object: o.name, Kind: o.kind, Key: from, End: end, Version: s.at})
}

// rollBack undoes the writes of a transaction that has failed, the last one first.
func (s *State) rollBack() {
	for i := len(s.undo) - 1; i >= 0; i-- {
		s.revert(&s.undo[i])
	}
	s.undoRecords()
	s.changes = s.changes[:0]
}

func (s *State) revert(u *undo) {
	o := u.object
	defer func() {
		if p := recover(); p != nil {
			s.freeze(o, p)
		}
	}()
	if u.was != nil {
		o.entries = u.was.entries
		s.growObject(o, u.size)
		return
	}
	p := o.entries.Find(u.key)
	now := o.entries.Get(p)
	if u.entry == nil {
		s.delete(o, u.key, p, &now)
		return
	}
	old := btree.ReadEntry(&binfmt.Reader{Rest: u.entry})
	s.put(o, p, &now, &old)
}

// tidyAll deletes the objects that a transaction has left empty, and the data for undoing its writes.
func (s *State) tidyAll() {
	for i := range s.undo {
		if o := s.undo[i].object; i == 0 || o != s.undo[i-1].object {
			s.dropIfEmpty(o)
		}
	}
	clear(s.undo)
	s.undo = s.undo[:0]
	s.memory = s.memory[:0]
	if cap(s.memory) > 64<<10 {
		s.memory = nil
	}
}

// frozenOf names the first object of a transaction that is frozen, and says why; nil: there is none.
func (s *State) frozenOf(u *update.Parsed) []byte {
	r := binfmt.Reader{Rest: u.Value}
	of := func(name []byte, kind update.Kind) []byte {
		if o, _ := s.find(u.Space, name, kind); o != nil && o.frozen != "" {
			return fmt.Appendf(nil, "%q: %s", name, o.frozen)
		}
		return nil
	}
	for range r.Uint16() {
		k := update.ReadCheck(&r)
		if why := of(k.Object, k.Kind); why != nil {
			return why
		}
	}
	for range r.Uint16() {
		var w update.ParsedWrite
		w.ReadHead(&r)
		if s.rules.knowsWrite(w.Do) { // the text goes into the sum
			w.ReadArguments(&r)
		}
		if why := of(w.Object, w.Kind); why != nil {
			return why
		}
	}
	return nil
}
