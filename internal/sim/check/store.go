// SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"
)

// A Store checks the answers to etcd's clients against the committed changes (DATA-12 to DATA-16, and DATA-20
// to DATA-22). Unlike the other checkers, it follows a run: call its methods in the order of time. Each put must have a
// value of its own.
type Store struct {
	fail     func(rule, format string, args ...any)
	history  []storeRevision  // ascending
	terms    []storeTerm      // ascending
	seenTerm uint64           // the highest term that a client has seen
	values   map[string]int64 // the revision of each put; -1: its client has heard that it changed nothing
	seen     int64            // the highest revision that a client has seen
	leases   map[int64]*storeLease
}

// A StoreKey is a key with its numbers, or a change of it. A delete has only Key and Mod.
type StoreKey struct {
	Key, Value           string
	Create, Mod, Version int64
}

// storeRevision is the store at one revision.
type storeRevision struct {
	number  int64
	isLift  bool // an import has made it, and no changes describe it
	changes []StoreKey
	keys    map[string]StoreKey
}

// storeTerm is a term, with the revisions that the store had in it.
type storeTerm struct {
	number      uint64
	first, last int64
}

type storeLease struct{ promised, ended time.Duration }

// NewStore returns the checker of an empty store. It reports violations to fail.
func NewStore(fail func(rule, format string, args ...any)) *Store {
	return &Store{
		fail: fail, history: []storeRevision{{number: 1, keys: map[string]StoreKey{}}},
		values: map[string]int64{}, leases: map[int64]*storeLease{},
	}
}

// Revision returns the last committed revision.
func (s *Store) Revision() int64 { return s.newest().number }

func (s *Store) newest() *storeRevision { return &s.history[len(s.history)-1] }

// from returns the history from a revision on.
func (s *Store) from(revision int64) []storeRevision {
	i := sort.Search(len(s.history), func(i int) bool { return s.history[i].number >= revision })
	return s.history[i:]
}

// Seen returns the highest revision that a client has seen.
func (s *Store) Seen() int64 { return s.seen }

// Commit takes the revision after a committed update, and its changes without numbers. An empty value is a delete.
func (s *Store) Commit(revision int64, changes []StoreKey) {
	if want := s.Revision() + int64(min(len(changes), 1)); revision != want {
		s.fail("DATA-12", "an update with %d changes leads to revision %d, not %d", len(changes), revision, want)
		return
	}
	if len(changes) == 0 {
		return
	}
	keys := maps.Clone(s.newest().keys)
	for i := range changes {
		c := &changes[i]
		old, found := keys[c.Key]
		c.Mod = revision
		if c.Value == "" {
			delete(keys, c.Key)
			continue
		}
		if at := s.values[c.Value]; at != 0 {
			s.fail("DATA-12", "revision %d has the put of %q, refused or made before (%d)", revision, c.Value, at)
		}
		if !found {
			old.Create = revision
		}
		c.Create, c.Version = old.Create, old.Version+1
		keys[c.Key], s.values[c.Value] = *c, revision
	}
	s.history = append(s.history, storeRevision{number: revision, changes: changes, keys: keys})
}

// Lift is Commit for an import that asks for at least a revision. compacted is the store's compaction after it.
func (s *Store) Lift(revision, least, compacted int64) {
	if revision < max(s.Revision()+2, least) || compacted != revision {
		s.fail("DATA-20", "an import that asks for revision %d leads from %d to %d, compacted at %d",
			least, s.Revision(), revision, compacted)
	}
	s.history = append(s.history, storeRevision{number: revision, isLift: true, keys: s.newest().keys})
}

// Replace follows Lift for an exact import. It takes the keys of the store, and those of each file that clients send.
func (s *Store) Replace(got []StoreKey, files [][]StoreKey) {
	if !slices.ContainsFunc(files, func(file []StoreKey) bool { return slices.Equal(file, got) }) {
		s.fail("DATA-22", "after an exact import, the keys are those of no file: %v", got)
	}
	keys := map[string]StoreKey{}
	for _, k := range got {
		keys[k.Key] = k
	}
	s.newest().keys = keys
}

// Term follows each Commit and Lift with the term after the update. begins says that a new majority has made it.
func (s *Store) Term(term uint64, begins bool) {
	if len(s.terms) > 0 {
		last := &s.terms[len(s.terms)-1]
		if term < last.number || (term > last.number) != begins {
			s.fail("DATA-21", "term %d follows %d; a new majority has begun: %t", term, last.number, begins)
		}
		if term == last.number {
			last.last = s.Revision()
			return
		}
	}
	s.terms = append(s.terms, storeTerm{term, s.Revision(), s.Revision()})
}

// SeenTerm returns the highest term that a client has seen.
func (s *Store) SeenTerm() uint64 { return s.seenTerm }

// AnsweredTerm takes the term and the revision of any answer. least is as for Answered, from SeenTerm.
func (s *Store) AnsweredTerm(term, least uint64, revision int64) {
	fits := func(t storeTerm) bool { return t.number == term && t.first <= revision && revision <= t.last }
	if term < least || !slices.ContainsFunc(s.terms, fits) {
		s.fail("DATA-21", "an answer has term %d at revision %d; a client had seen %d before the call, and the terms are %v",
			term, revision, least, s.terms)
	}
	s.seenTerm = max(s.seenTerm, term)
}

// Wrote takes the answer that a put has made a revision.
func (s *Store) Wrote(value string, revision int64) {
	if s.values[value] != revision {
		s.fail("DATA-12", "the put of %q has the answer %d, but the revision %d", value, revision, s.values[value])
	}
}

// HasPut reports whether the put of a value is committed.
func (s *Store) HasPut(value string) bool { return s.values[value] > 0 }

// Refused takes the answer that a put has changed nothing.
func (s *Store) Refused(value string) {
	if at := s.values[value]; at != 0 {
		s.fail("DATA-12", "the put of %q was refused, but has made revision %d", value, at)
	}
	s.values[value] = -1
}

// Answered takes the revision of any answer. least is Seen from the start of the call; zero: the call may be stale.
func (s *Store) Answered(revision, least int64) {
	if revision < least || revision > s.Revision() {
		s.fail("DATA-13", "an answer has revision %d; a client had seen %d before the call, and %d is committed",
			revision, least, s.Revision())
	}
	s.seen = max(s.seen, revision)
}

// Read takes the keys that an answer shows for a revision, from one key up to another.
func (s *Store) Read(revision int64, from, end string, got []StoreKey) {
	var want []StoreKey
	keys := s.from(min(revision, s.Revision()))[0].keys
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if from <= key && key < end {
			want = append(want, keys[key])
		}
	}
	if !slices.Equal(got, want) {
		s.fail("DATA-13", "the keys from %q up to %q at revision %d are %v, not %v", from, end, revision, want, got)
	}
}

// A StoreWatcher is a watcher of the keys from From up to End.
type StoreWatcher struct {
	From, End string
	Next      int64 // it has all events before this revision
}

// String names the watcher in a violation.
func (w *StoreWatcher) String() string {
	return fmt.Sprintf("a watcher from %q up to %q", w.From, w.End)
}

// due returns the events that a watcher lacks up to a revision, and moves it behind them.
func (s *Store) due(w *StoreWatcher, last int64) (events []StoreKey) {
	for _, r := range s.from(w.Next) {
		if r.number > last {
			break
		}
		if r.isLift && w.Next < r.number {
			s.fail("DATA-20", "%v at revision %d is not told of the import at %d", w, w.Next, r.number)
		}
		w.Next = r.number + 1
		for _, c := range r.changes {
			if w.From <= c.Key && c.Key < w.End {
				events = append(events, c)
			}
		}
	}
	return events
}

// Events takes the events of some whole revisions.
func (s *Store) Events(w *StoreWatcher, got []StoreKey) {
	if want := s.due(w, got[len(got)-1].Mod); !slices.Equal(got, want) {
		s.fail("DATA-14", "%v gets %v, not %v", w, got, want)
	}
}

// Complete takes the end of a quiet time, after which a watcher must have all its events.
func (s *Store) Complete(w *StoreWatcher) {
	if lost := s.due(w, s.Revision()); len(lost) > 0 {
		s.fail("DATA-14", "%v never gets %v", w, lost)
	}
}

// Progress takes the promise that a watcher has all events up to a revision.
func (s *Store) Progress(w *StoreWatcher, revision int64) {
	if lost := s.due(w, revision); len(lost) > 0 {
		s.fail("DATA-15", "%v hears of progress up to revision %d, but lacks %v", w, revision, lost)
	}
}

// Lease takes news about a lease: an answer has promised it up to a time, or it has ended without a revoke. The other
// time is zero.
func (s *Store) Lease(id int64, promised, ended time.Duration) {
	l := s.leases[id]
	if l == nil {
		l = &storeLease{}
		s.leases[id] = l
	}
	l.promised, l.ended = max(l.promised, promised), max(l.ended, ended)
	if l.ended != 0 && l.ended < l.promised {
		s.fail("DATA-16", "lease %d has ended at %v, before %v", id, l.ended, l.promised)
	}
}
