// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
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

// replacedBy returns the entry in the value of a row in byKey. Its version is zero if there was none, or if
// stripRecord has taken it.
func replacedBy(value []byte) entry {
	if effect(value[0]) == created || len(value) == 1 {
		return entry{}
	}
	return readEntry(&binfmt.Reader{Rest: value[1:]})
}

// isRecord reports whether a row of a snapshot can be in byKey.
func (st *Store) isRecord(row *entry) bool {
	if len(row.key) <= 2+momentBytes || len(row.value) == 0 {
		return false
	}
	at, e := momentOf(row.key), effect(row.value[0])
	var room [rowBytes]byte
	isEscaped := bytes.Equal(at.append(appendRecordsOf(room[:0], keyOf(row.key))), row.key)
	isPast := at.Revision > 0 && at.Revision <= st.revision
	return isEscaped && isPast && e >= created && e <= deleted
}

// recordPut gives the new entry of a key its revisions, and records the change. old is the entry that it replaces.
func (s *State) recordPut(old, e *entry) {
	if next := s.store.revision + 1; e.version == s.at && e.mod == 0 { // else a failed transaction puts it back
		e.revisions = revisions{create: next, mod: next, puts: 1}
		if old.version != 0 {
			was := old.numbers()
			e.create, e.puts = was.create, was.puts+1
		}
	}
	if old.version == 0 {
		s.record(created, e.key, old)
	} else {
		s.record(updated, e.key, old)
	}
}

// record adds a change of the present update to the history.
func (s *State) record(e effect, key []byte, old *entry) {
	value := append(s.recorded[:0], byte(e))
	if e != created {
		value = appendEntry(value, &entry{value: old.value, version: old.version, lease: old.lease, revisions: old.revisions})
	}
	s.recorded = value
	var rowRoom [rowBytes]byte
	s.addRecord(s.store.now().append(appendRecordsOf(rowRoom[:0], key)), value)
	s.store.changes++
}

// addRecord adds a row to byKey, and its twin to byTime.
func (s *State) addRecord(row, value []byte) {
	st := s.store
	s.setRow(&st.byKey, row, value)
	s.entry = appendTwin(s.entry[:0], row, value)
	st.byTime.put(st.byTime.findLast(row[len(row)-momentBytes:]), s.entry, s.snapshots)
	st.historyBytes += recordSize(row, value)
}

// appendTwin appends the entry in byTime for a row of byKey.
func appendTwin(b, row, value []byte) []byte {
	var room [rowBytes]byte
	twin := entry{key: row[len(row)-momentBytes:], value: append(append(room[:0], value[0]), keyOf(row)...), version: 1}
	return appendEntry(b, &twin)
}

// recordSize returns the size of a record by its row in byKey.
func recordSize(row, value []byte) int { return recordCost + 2*len(row) + len(value) }

// history reads the table byKey of a snapshot, and makes byTime from it.
func (r *joined) history(st *Store) bool {
	type record struct {
		at   Moment
		leaf *leaf
		i    int
	}
	for range r.count() {
		row := r.entry()
		if !st.isRecord(&row) || !r.add(&entry{key: row.key, value: row.value, version: 1}) {
			return false
		}
		st.historyBytes += recordSize(row.key, row.value)
	}
	st.byKey = r.table.finish()
	records := make([]record, 0, st.byKey.count)
	for it := st.byKey.seek(nil); it.isValid(); it.next() {
		records = append(records, record{momentOf(it.key()), it.leaf(), it.i})
	}
	slices.SortFunc(records, func(a, b record) int { return a.at.compare(b.at) })
	for n, rec := range records {
		if n > 0 && rec.at == records[n-1].at {
			return false
		}
		row := rec.leaf.entry(rec.i)
		r.encoded = appendTwin(r.encoded[:0], row.key, row.value)
		r.table.add(r.encoded)
		r.meter.count()
	}
	st.byTime = r.table.finish()
	return true
}

// removeRecord removes the record at a place in byTime, and returns its size.
func (s *State) removeRecord(p place) int {
	st := s.store
	twin := p.leaf.entry(p.i)
	var room [rowBytes]byte
	q := st.byKey.find(append(appendRecordsOf(room[:0], twin.value[1:]), twin.key...))
	row := st.byKey.get(q)
	size := recordSize(row.key, row.value)
	st.byKey.remove(q, s.snapshots)
	st.byTime.remove(p, s.snapshots)
	st.historyBytes -= size
	s.meter.count()
	return size
}

// undoRecords removes the records of a transaction that has failed.
func (s *State) undoRecords() {
	for st := s.store; st != nil && st.changes > 0; st.changes-- {
		last := st.byTime.end()
		last.i--
		s.removeRecord(last)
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
	st.byKey, st.byTime, st.historyBytes = entries{}, entries{}, 0
}
