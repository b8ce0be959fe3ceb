// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"iter"
	"math"
	"slices"

	"evensong/internal/proto/btree"
)

// A Watch selects events.
type Watch struct {
	Keys
	NoPut, NoDelete bool
	Previous        bool // events have the key as it was in the revision before
}

// An Event is a change of a key. For a delete, the KeyValue has only Key and Mod.
type Event struct {
	KeyValue
	Deleted  bool
	Previous *KeyValue // nil: the key is new, or that revision is compacted
}

// ChangedKeys yields the key of each change from a revision on, which is not compacted. The keys are valid until the
// next update.
func (st *Store) ChangedKeys(from int64) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		st.byTime.From(Moment{Revision: from}.append(nil), func(row btree.Entry) bool { return yield(row.Value[1:]) })
	}
}

// Events returns events of a watch, from a moment that is not compacted up to the end of the revision last. They never
// change. It stops at next when it has used up work, but passes at least one change. If the Index of next is not zero,
// that revision may be incomplete.
func (st *Store) Events(w *Watch, from Moment, last int64, work *int) (events []Event, next Moment) {
	changes, searched := st.changesOf(w.Keys, from, last, *work)
	r := reader{Store: st, left: max(*work, 1)}
	next = Moment{Revision: last + 1}
	revision := from.Revision
	for at, key := range changes {
		if r.left <= 0 {
			next = at
			if at.Revision != revision {
				next.Index = 0
			}
			break
		}
		revision = at.Revision
		r.left--
		if !w.Contains(key) {
			continue
		}
		e := r.event(key, at, w)
		isFiltered := e.Deleted && w.NoDelete || !e.Deleted && w.NoPut
		if !isFiltered {
			events = append(events, e)
		}
	}
	*work = r.left - searched
	return events, next
}

// changesOf yields the moments and keys of changes in their order. It yields all changes of k, and may yield others.
// It chooses the cheaper table for the caller's work budget, and returns the work that it has done in advance.
func (st *Store) changesOf(k Keys, from Moment, last int64, work int) (iter.Seq2[Moment, []byte], int) {
	if len(k.End) == 0 {
		return st.changesOfKey(k.Key, from, last), 0
	}
	// Each call sorts all records of the range, but passes only work/rowWork of them. A scan passes each change once.
	scan := st.byTime.Between(from.append(nil), Moment{Revision: last + 1}.append(nil))
	most := min(scan/rowWork, int(math.Sqrt(float64(scan)*float64(max(work, 0))))/rowWork, ShortWork)
	rows, isFew := st.fewRecords(k, most)
	if !isFew {
		return st.allChanges(from, last), 0
	}
	searched := len(rows)
	rows = slices.DeleteFunc(rows, func(row []byte) bool {
		at := momentOf(row)
		return at.compare(from) < 0 || at.Revision > last
	})
	slices.SortFunc(rows, func(a, b []byte) int { return momentOf(a).compare(momentOf(b)) })
	return func(yield func(Moment, []byte) bool) {
		for _, row := range rows {
			if !yield(momentOf(row), keyOf(row)) {
				return
			}
		}
	}, searched
}

func (st *Store) changesOfKey(key []byte, from Moment, last int64) iter.Seq2[Moment, []byte] {
	return func(yield func(Moment, []byte) bool) {
		records := recordsOf(key)
		for i := st.byKey.Seek(from.append(records)); i.IsValid() && bytes.HasPrefix(i.Key(), records); i.Next() {
			at := momentOf(i.Key())
			if at.Revision > last || !yield(at, key) {
				return
			}
		}
	}
}

func (st *Store) allChanges(from Moment, last int64) iter.Seq2[Moment, []byte] {
	return func(yield func(Moment, []byte) bool) {
		st.byTime.From(from.append(nil), func(row btree.Entry) bool {
			at := momentOf(row.Key)
			return at.Revision <= last && yield(at, row.Value[1:])
		})
	}
}

// fewRecords returns the rows of a range in byKey, if they are fewer than most.
func (st *Store) fewRecords(k Keys, most int) (rows [][]byte, isFew bool) {
	if most == 0 {
		return nil, false
	}
	begin, end := k.Bounds()
	if end != nil {
		end = recordsOf(end)
	}
	begin = recordsOf(begin)
	n := st.byKey.Between(begin, end)
	if n >= most {
		return nil, false
	}
	rows = make([][]byte, 0, n)
	for i := st.byKey.Seek(begin); len(rows) < n; i.Next() {
		rows = append(rows, i.Key())
	}
	return rows, true
}

// event returns the event of a change.
func (r *reader) event(key []byte, at Moment, w *Watch) Event {
	after := r.get(key, Moment{at.Revision, at.Index + 1})
	e := Event{KeyValue: KeyValue{Key: r.keep(key, noEntry), Mod: at.Revision}, Deleted: true}
	if after != nil {
		e = Event{KeyValue: *after}
	}
	if w.Previous && e.Create != at.Revision && at.Revision > r.compacted {
		e.Previous = r.get(key, Moment{Revision: at.Revision})
	}
	return e
}
