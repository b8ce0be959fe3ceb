// SPDX-License-Identifier: Apache-2.0

package data

import (
	"iter"
	"slices"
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

// Events returns events of a watch, from a moment that is not compacted up to the end of the revision last. They never
// change. It stops at next when it has used up work, which starts at ShortWork. If the Index of next is not zero, a
// large revision is incomplete, and a call from there ends with that revision.
func (st *Store) Events(w *Watch, from Moment, last int64, work *int) (events []Event, next Moment) {
	r := reader{Store: st, left: *work}
	defer func() { *work = r.left }()
	if from.Index > 0 {
		last = from.Revision
	}
	revision := from.Revision
	for at, key := range r.changes(w.Keys, from, last) {
		if at.Revision != revision && r.left <= 0 {
			return events, Moment{Revision: at.Revision}
		}
		if r.left <= -ShortWork {
			return events, at
		}
		revision = at.Revision
		r.left--
		if !w.Contains(key) {
			continue
		}
		if e := r.event(key, at, w); !(e.Deleted && w.NoDelete || !e.Deleted && w.NoPut) {
			events = append(events, e)
		}
	}
	return events, Moment{Revision: last + 1}
}

// changes yields the moments and keys of changes in their order. It yields all changes of k, and may yield others.
func (r *reader) changes(k Keys, from Moment, last int64) iter.Seq2[Moment, []byte] {
	return func(yield func(Moment, []byte) bool) {
		if rows, few := r.fewRecords(k, from, last); few {
			for _, row := range rows {
				if !yield(momentOf(row), keyOf(row)) {
					return
				}
			}
			return
		}
		r.byTime.from(from.append(nil), func(row entry) bool {
			at := momentOf(row.key)
			return at.Revision <= last && yield(at, row.value[1:])
		})
	}
}

// fewRecords returns the rows of some changes from byKey, in the order of time, if that is cheaper than a scan of
// byTime. So many watchers of single keys can catch up with a long history.
func (r *reader) fewRecords(k Keys, from Moment, last int64) (rows [][]byte, few bool) {
	const leastSpan = 16
	if last-from.Revision < leastSpan {
		return nil, false
	}
	begin, end := k.Bounds()
	if end != nil {
		end = recordsOf(end)
	}
	begin = recordsOf(begin)
	n := r.byKey.between(begin, end)
	if int64(n) > min(last-from.Revision, ShortWork) {
		return nil, false
	}
	r.left -= n
	for i := r.byKey.seek(begin); n > 0; n-- {
		if at := momentOf(i.key()); at.compare(from) >= 0 && at.Revision <= last {
			rows = append(rows, i.key())
		}
		i.next()
	}
	slices.SortFunc(rows, func(a, b []byte) int { return momentOf(a).compare(momentOf(b)) })
	return rows, true
}

// event returns the event of a change.
func (r *reader) event(key []byte, at Moment, w *Watch) Event {
	after := r.get(key, Moment{at.Revision, at.Index + 1})
	e := Event{KeyValue: KeyValue{Key: r.keep(key, nil), Mod: at.Revision}, Deleted: true}
	if after != nil {
		e = Event{KeyValue: *after}
	}
	if w.Previous && e.Create != at.Revision && at.Revision > r.compacted {
		e.Previous = r.get(key, Moment{Revision: at.Revision})
	}
	return e
}
