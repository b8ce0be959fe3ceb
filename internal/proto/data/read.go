// SPDX-License-Identifier: Apache-2.0

package data

import (
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// named returns the object with a name, or the object that has the counter with this name; nil: there is none.
func (s *State) named(space, name string) *object {
	if name == "" {
		return nil
	}
	return s.spaces[space].find([]byte(name), 0)
}

// Value returns the value of a counter, or of a key of a map or a log. version is zero if it does not exist. The value
// is valid until the next update, and must not be changed.
func (s *State) Value(space, name, key string) (value []byte, version uint64) {
	if o := s.named(space, name); o != nil {
		e := o.entries.Get(o.entries.Find(keyIn(o.kind, []byte(name), []byte(key))))
		return e.Value, e.Version
	}
	return nil, 0
}

// Scan calls yield for the entries of a map or a log from a key on, in the order of the keys, until it returns false. A
// counter has one entry with an empty key. Keys and values are valid until the next update, and must not be changed.
func (s *State) Scan(space, object, from string, yield func(key, value []byte, version uint64) bool) {
	s.scan(space, object, from, func(e btree.Entry) bool { return yield(e.Key, e.Value, e.Version) })
}

// ScanLasting is Scan without the entries that end with the session of a client, or stand in for such an entry.
func (s *State) ScanLasting(space, object, from string, yield func(key, value []byte, version uint64) bool) {
	roster := update.IsRoster(object)
	s.scan(space, object, from, func(e btree.Entry) bool {
		return e.Client != 0 || (roster && e.Lease != 0) || yield(e.Key, e.Value, e.Version)
	})
}

// IsPermanent reports whether a map has an entry that only a write can end.
func (s *State) IsPermanent(space, object, key string) bool {
	o := s.named(space, object)
	if o == nil || o.kind != update.Map {
		return false
	}
	e := o.entries.Get(o.entries.Find([]byte(key)))
	return e.Version != 0 && e.IsPermanent()
}

func (s *State) scan(space, object, from string, yield func(btree.Entry) bool) {
	switch o := s.named(space, object); {
	case o == nil:
	case o.kind != update.Counter:
		o.entries.From([]byte(from), yield)
	case from == "":
		v, version := s.Value(space, object, "")
		yield(btree.Entry{Value: v, Version: version})
	}
}

// Kind returns the kind of an object; zero if there is none.
func (s *State) Kind(space, object string) update.Kind {
	if o := s.named(space, object); o != nil {
		return o.kind
	}
	return 0
}

// Len returns the number of keys of a map or a log.
func (s *State) Len(space, object string) int {
	if o := s.named(space, object); o != nil && o.kind != update.Counter {
		return o.entries.Len()
	}
	return 0
}

// Objects calls yield for the names of the objects of a space from a name on, in their order, until it returns
// false.
func (s *State) Objects(space, from string, yield func(name string) bool) {
	sp := s.spaces[space]
	if sp == nil {
		return
	}
	// Counters have an object of their own. Those in front of each map or log come before it.
	counters := sp.objects[""]
	before := func(o *object) bool {
		more := true
		if counters != nil {
			counters.entries.From([]byte(from), func(e btree.Entry) bool {
				if o != nil && string(e.Key) > o.name {
					return false
				}
				more = yield(string(e.Key))
				return more
			})
		}
		return more
	}
	for o := range sp.names.from(from) {
		if o == counters {
			continue
		}
		if !before(o) || !yield(o.name) {
			return
		}
		from = o.name
	}
	before(nil)
}
