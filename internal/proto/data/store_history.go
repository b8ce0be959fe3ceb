// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// The history has a record for each change of a key, with the entry that the change has replaced. So the store has
// each present value once. A key at a moment is the entry in its first record from then on, or else its present entry.
//
//	byKey    escaped key · 0 0 · moment 12      effect 1 · the replaced entry without its key, if there was one
//	byTime   moment 12                          effect 1 · key
//
// An escaped key has 0 255 for each zero byte. So the records of a key precede those of all keys that it begins.

const (
	momentBytes = 12
	recordCost  = 32
	rowBytes    = 128 // room on the stack for the row of a usual key
)

// effect is what a change has done to a key.
type effect byte

const (
	created effect = iota + 1
	updated
	deleted
)

// A Moment is the place of a change in the history: its revision, and the number of earlier changes in that revision.
type Moment struct {
	Revision int64
	Index    uint32
}

func (m Moment) compare(o Moment) int {
	return cmp.Or(cmp.Compare(m.Revision, o.Revision), cmp.Compare(m.Index, o.Index))
}

func (m Moment) append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(m.Revision)), m.Index)
}

// momentOf returns the moment with which the key of a row ends.
func momentOf(row []byte) Moment {
	b := row[len(row)-momentBytes:]
	return Moment{int64(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint32(b[8:])}
}

// now returns the moment of the next change.
func (st *Store) now() Moment { return Moment{st.revision + 1, st.changes} }

// recordsOf returns the beginning of the rows of a key in byKey, with room for a moment.
func recordsOf(key []byte) []byte {
	return appendRecordsOf(make([]byte, 0, len(key)+2+momentBytes), key)
}

func appendRecordsOf(b, key []byte) []byte {
	for _, c := range key {
		b = append(b, c)
		if c == 0 {
			b = append(b, 0xff)
		}
	}
	return append(b, 0, 0)
}

// keyOf returns the key of a row in byKey.
func keyOf(row []byte) []byte {
	key := row[:len(row)-2-momentBytes]
	if bytes.IndexByte(key, 0) < 0 {
		return key
	}
	return bytes.ReplaceAll(key, []byte{0, 0xff}, []byte{0})
}

// replacedBy returns the entry in a row of byKey. Its version is zero if there was none, or if stripRecord has taken
// it.
func replacedBy(row btree.Ref) btree.Entry {
	value := row.Entry().Value
	if effect(value[0]) == created || len(value) == 1 {
		return btree.Entry{}
	}
	e := btree.ReadEntry(&binfmt.Reader{Rest: value[1:]})
	if tail := row.Tail(); tail != nil {
		e.Value = tail
	}
	return e
}

// isRecord reports whether a row of a snapshot can be in byKey.
func (st *Store) isRecord(row *btree.Entry) bool {
	if len(row.Key) <= 2+momentBytes || len(row.Value) == 0 {
		return false
	}
	at, e := momentOf(row.Key), effect(row.Value[0])
	var room [rowBytes]byte
	isEscaped := bytes.Equal(at.append(appendRecordsOf(room[:0], keyOf(row.Key))), row.Key)
	isPast := at.Revision > 0 && at.Revision <= st.revision
	return isEscaped && isPast && e >= created && e <= deleted
}

// recordPut gives the new entry of a key its revisions, and records the change. old is the entry that it replaces.
func (s *State) recordPut(old, e *btree.Entry) {
	if next := s.store.revision + 1; e.Version == s.at && e.Mod == 0 { // else a failed transaction puts it back
		e.Revisions = btree.Revisions{Create: next, Mod: next, Puts: 1}
		if old.Version != 0 {
			was := etcdNumbers(old.Revisions)
			e.Create, e.Puts = was.Create, was.Puts+1
		}
	}
	if old.Version == 0 {
		s.record(created, e.Key, old, false)
	} else {
		s.record(updated, e.Key, old, false)
	}
}

// record adds a change of the present update to the history. It shares the old value if that is pinned, because a
// large delete would otherwise need its bytes twice.
func (s *State) record(e effect, key []byte, old *btree.Entry, isPinned bool) {
	value := append(s.recorded[:0], byte(e))
	if e != created {
		value = btree.AppendHead(value, &btree.Entry{Value: old.Value, Version: old.Version, Lease: old.Lease, Revisions: old.Revisions})
	}
	var tail []byte
	if isPinned {
		tail = old.Value
	} else if e != created {
		value = append(value, old.Value...)
	}
	s.recorded = value
	var rowRoom [rowBytes]byte
	s.addRecord(s.store.now().append(appendRecordsOf(rowRoom[:0], key)), value, tail)
	s.store.changes++
}

// addRecord adds a row to byKey, and its twin to byTime.
func (s *State) addRecord(row, value, tail []byte) {
	st := s.store
	if tail == nil {
		s.setRow(&st.byKey, row, value)
	} else {
		s.entry = btree.AppendEntry(s.entry[:0], &btree.Entry{Key: row, Value: value, Version: 1})
		st.byKey.PutWithTail(st.byKey.Find(row), s.entry, tail, s.snapshots)
	}
	s.entry = appendTwin(s.entry[:0], row, value)
	st.byTime.Put(st.byTime.FindLast(row[len(row)-momentBytes:]), s.entry, s.snapshots)
	st.historyBytes += recordSize(row, value) + len(tail)
}

// appendTwin appends the entry in byTime for a row of byKey.
func appendTwin(b, row, value []byte) []byte {
	var room [rowBytes]byte
	twin := btree.Entry{Key: row[len(row)-momentBytes:], Value: append(append(room[:0], value[0]), keyOf(row)...), Version: 1}
	return btree.AppendEntry(b, &twin)
}

// recordSize returns the size of a record by its row in byKey, without a tail.
func recordSize(row, value []byte) int { return recordCost + 2*len(row) + len(value) }

// history reads the table byKey of a snapshot, and makes byTime from it.
func (r *joined) history(st *Store) bool {
	type record struct {
		at  Moment
		row btree.Ref
	}
	for range r.count() {
		row := r.entry()
		if !st.isRecord(&row) || !r.add(&btree.Entry{Key: row.Key, Value: row.Value, Version: 1}) {
			return false
		}
		st.historyBytes += recordSize(row.Key, row.Value)
	}
	st.byKey = r.table.Finish()
	records := make([]record, 0, st.byKey.Len())
	for it := st.byKey.Seek(nil); it.IsValid(); it.Next() {
		records = append(records, record{momentOf(it.Key()), it.Ref()})
	}
	slices.SortFunc(records, func(a, b record) int { return a.at.compare(b.at) })
	for n, rec := range records {
		if n > 0 && rec.at == records[n-1].at {
			return false
		}
		row := rec.row.Entry()
		r.encoded = appendTwin(r.encoded[:0], row.Key, row.Value)
		r.table.Add(r.encoded)
		r.meter.count()
	}
	st.byTime = r.table.Finish()
	return true
}

// removeRecord removes the record at a place in byTime, and returns its size.
func (s *State) removeRecord(p btree.Place) int {
	st := s.store
	twin := st.byTime.Get(p)
	var room [rowBytes]byte
	q := st.byKey.Find(append(appendRecordsOf(room[:0], twin.Value[1:]), twin.Key...))
	row := st.byKey.Get(q)
	size := recordSize(row.Key, row.Value) + len(q.Ref().Tail())
	st.byKey.Remove(q, s.snapshots)
	st.byTime.Remove(p, s.snapshots)
	st.historyBytes -= size
	s.meter.count()
	return size
}

// undoRecords removes the records of a transaction that has failed.
func (s *State) undoRecords() {
	for st := s.store; st != nil && st.changes > 0; st.changes-- {
		s.removeRecord(st.byTime.Last())
	}
}

// endRevision ends a revision with the changes since the last one.
func (s *State) endRevision() {
	st := s.store
	st.revision, st.changes = st.revision+1, 0
	s.mix(uint64(st.revision), uint64(st.compacted), uint64(st.historyBytes))
}

// boundChanges ends an update that has changed keys of the store. Copies get too many changes as a new copy.
// size is the length of the update: copies always get that many bytes of values.
func (s *State) boundChanges(size int) {
	keyBytes, valueBytes := 0, 0
	for i := range s.changes {
		if c := &s.changes[i]; c.InStore() {
			keyBytes, valueBytes = keyBytes+listedCost+len(c.Key), valueBytes+len(c.Value)
		}
	}
	if s.unlisted == nil && (keyBytes > s.listedLimit || valueBytes > max(MaxStoreUpdate, size)) {
		s.unlisted = &Range{Space: update.StoreSpace, Object: update.StoreMap}
	}
	if r := s.unlisted; r != nil && r.Space == update.StoreSpace {
		s.changes = slices.DeleteFunc(s.changes, func(c Change) bool { return c.InStore() && r.contains([]byte(update.StoreMap), c.Key) })
	}
}

// InStore reports whether the change is in the map of the store.
func (c *Change) InStore() bool { return c.Object == update.StoreMap && c.Space == update.StoreSpace }

// restart continues with a revision, and without a history.
func (st *Store) restart(revision int64) {
	st.revision, st.compacted, st.changes = revision, revision, 0
	st.byKey = btree.Table{}
	st.byTime = btree.Table{}
	st.historyBytes = 0
}
