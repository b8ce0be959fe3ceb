// SPDX-License-Identifier: Apache-2.0

package data

import "evensong/internal/proto/btree"

// View returns a state with one space, and without clients. Later updates do not change it: s copies the entries that
// they change. So a view of much data takes little time and memory.
func (s *State) View(name string) *State { return s.ViewOf(name, "") }

// ViewOf is View for the map or log with the name only, unless that is empty. Its cost does not depend on the other
// objects of the space.
func (s *State) ViewOf(name, only string) *State {
	s.snapshots++
	v := New(s.epoch)
	v.at, v.clock = s.at, s.clock
	from := s.spaces[name]
	if from == nil {
		return v
	}
	sp := newSpace(name)
	sp.bytes = from.bytes
	sp.machineBytes = from.machineBytes
	sp.imported = from.imported
	v.bytes = int64(from.bytes)
	sp.leases = from.leases.Clone()
	v.add(sp)
	for o := range from.names.from(only) {
		if only != "" && o.name != only {
			break
		}
		c := *o
		c.space, c.entries = sp, o.entries.Clone()
		sp.add(&c)
		if st := o.store; st != nil {
			v.store = &Store{keys: &c, id: st.id, auth: st.auth, isView: true}
			v.store.restart(st.revision)
			c.store = v.store
		}
	}
	return v
}

// Replaced returns the bytes of the entries of a view that s has replaced or deleted. s may be nil.
func (s *State) Replaced(view *State) (bytes int) {
	for name, sp := range view.spaces { // it has at most one
		for old := range sp.names.from("") {
			present := &btree.Table{}
			if s != nil && s.spaces[name] != nil && s.spaces[name].objects[old.name] != nil {
				present = &s.spaces[name].objects[old.name].entries
			}
			bytes += old.entries.UnsharedBytes(present)
		}
	}
	return bytes
}

// Size returns the size of a space, as the limits count it.
func (s *State) Size(space string) int {
	if sp := s.spaces[space]; sp != nil {
		return sp.bytes
	}
	return 0
}

// Spaces calls yield for the names of the spaces from a name on, in their order, until it returns false.
func (s *State) Spaces(from string, yield func(name string) bool) {
	for sp := range s.names.from(from) {
		if !yield(sp.name) {
			return
		}
	}
}
