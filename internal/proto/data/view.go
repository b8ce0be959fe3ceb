// SPDX-License-Identifier: Apache-2.0

package data

import "iter"

// View returns a state with one space, and without clients. Later updates do not change it: s copies the entries that
// they change. So a view of much data takes little time and memory.
func (s *State) View(name string) *State {
	s.snapshots++
	v := New(s.epoch)
	v.at, v.clock = s.at, s.clock
	from := s.spaces[name]
	if from == nil {
		return v
	}
	sp := newSpace(name)
	sp.bytes, v.bytes = from.bytes, from.bytes
	sp.leases = from.leases.clone()
	v.add(sp)
	for o := range from.names.from("") {
		c := *o
		c.space, c.entries = sp, o.entries.clone()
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
	shared := map[*byte]bool{}
	for name := range view.spaces { // it has at most one
		for l := range s.leaves(name) {
			shared[&l.buf[0]] = true
		}
		for l := range view.leaves(name) {
			if !shared[&l.buf[0]] {
				bytes += cap(l.buf)
			}
		}
	}
	return bytes
}

// leaves returns the leaves of all objects of a space. s may be nil.
func (s *State) leaves(space string) iter.Seq[*leaf] {
	return func(yield func(*leaf) bool) {
		if s == nil || s.spaces[space] == nil {
			return
		}
		for o := range s.spaces[space].names.from("") {
			for _, l := range o.entries.leaves {
				if !yield(l) {
					return
				}
			}
		}
	}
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
