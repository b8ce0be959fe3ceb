// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
)

// A client can tie entries to its session: they end with it. The daemons watch the sessions, and end them with an
// update. The update has the position up to which its daemon knew the session. It does nothing if the session was
// attached or kept after that.

// Limits of tied entries.
const (
	MaxTies    = 10000 // of a client
	MaxHolders = 90000 // clients with tied entries. The table always has others to drop
)

// home is one run of one daemon. The state knows those where clients have sessions.
type home struct {
	kept    uint64 // position at which it was alive
	clients int
}

// tied is an entry that ends with the session of a client.
type tied struct {
	object *object
	key    string
}

func (a tied) compare(b tied) int {
	if a.object == b.object {
		return strings.Compare(a.key, b.key)
	}
	return cmp.Or(strings.Compare(a.object.space.name, b.object.space.name), strings.Compare(a.object.name, b.object.name))
}

// Homes calls yield for the homes where clients have sessions, in their order, until it returns false. kept is the
// position at which a home was alive.
func (s *State) Homes(yield func(home, kept uint64) bool) {
	for _, id := range slices.Sorted(maps.Keys(s.homes)) {
		if !yield(id, s.homes[id].kept) {
			return
		}
	}
}

// Kept returns a number that changes whenever a home begins or proves to be alive. It is no part of a snapshot.
func (s *State) Kept() uint64 { return s.kept }

// Session returns the home of a client's session, the position of the attach, and the number of tied entries. home is
// zero if the client is not attached. ok is false if its registration has ended.
func (s *State) Session(client uint64) (home, since uint64, ties int, ok bool) {
	if c := s.table.rows[client]; c != nil {
		return c.home, c.since, len(c.ties), true
	}
	return 0, 0, 0, false
}

// attach moves the session of a client to a home. It also proves that the home is alive.
func (s *State) attach(client, id uint64) {
	c := s.table.rows[client]
	if c == nil || id == 0 {
		return
	}
	s.detach(c)
	h := s.homes[id]
	if h == nil {
		h = &home{}
		s.homes[id] = h
	}
	h.kept, s.kept = s.at, s.at
	h.clients++
	c.home, c.since = id, s.at
}

// detach removes a client from the home of its session.
func (s *State) detach(c *client) {
	if h := s.homes[c.home]; h != nil {
		if h.clients--; h.clients == 0 {
			delete(s.homes, c.home)
		}
	}
	c.home, c.since = 0, 0
}

func (s *State) keep(id uint64) {
	if h := s.homes[id]; h != nil {
		h.kept, s.kept = s.at, s.at
	}
}

func (s *State) part(client, since uint64) {
	if c := s.table.rows[client]; c != nil && c.since == since {
		s.endSession(c)
	}
}

func (s *State) lost(id, kept uint64) {
	if h := s.homes[id]; h != nil && h.kept <= kept {
		s.endSessions(func(c *client) bool { return c.home == id })
	}
}

// remove drops a row of the table.
func (s *State) remove(c *client) {
	if c != nil {
		s.endSession(c)
		s.table.remove(c)
	}
}

// touch notes that a client is alive, and drops others while the table is too large.
func (s *State) touch(c *client) {
	s.table.touch(c)
	for o := s.table.surplus(c); o != nil; o = s.table.surplus(c) {
		s.remove(o)
	}
}

func (s *State) endSession(c *client) {
	s.detach(c)
	s.endTies(s.release(c))
}

// endSessions ends the sessions of many clients. Their entries end in one order, the same in all daemons.
func (s *State) endSessions(of func(*client) bool) {
	var ties []tied
	for _, c := range slices.Concat(s.table.holders.all(), s.table.ring.all()) {
		if of(c) {
			s.detach(c)
			ties = append(ties, s.release(c)...)
		}
	}
	slices.SortFunc(ties, tied.compare)
	s.endTies(ties)
}

// release removes the ties of a client, and returns them.
func (s *State) release(c *client) []tied {
	ties := c.ties
	if c.ties = nil; len(ties) > 0 {
		s.table.touch(c)
	}
	return ties
}

// endTies deletes entries whose ties were released.
func (s *State) endTies(ties []tied) {
	for _, t := range ties {
		s.endTie(t)
	}
}

func (s *State) endTie(t tied) {
	o := t.object
	if o.frozen != "" {
		return
	}
	defer func() {
		if p := recover(); p != nil {
			s.freeze(o, p)
		}
	}()
	key := []byte(t.key)
	p := o.entries.find(key)
	old := o.entries.get(p)
	s.delete(o, key, p, &old)
	s.tidy(o)
	s.mix(uint64(crc32.ChecksumIEEE(key)))
}

// tie adds an entry to the ties of its client.
func (s *State) tie(o *object, e *entry) {
	c := s.table.rows[e.client]
	if c == nil || o.frozen != "" {
		return
	}
	t := tied{o, string(e.key)}
	if i, found := slices.BinarySearchFunc(c.ties, t, tied.compare); !found {
		c.ties = slices.Insert(c.ties, i, t)
	}
	if !c.holds {
		s.table.touch(c)
	}
}

// untie removes an entry from the ties of its client. When a session ends, its client has no ties already.
func (s *State) untie(o *object, e *entry) {
	c := s.table.rows[e.client]
	if c == nil || len(c.ties) == 0 {
		return
	}
	i, found := slices.BinarySearchFunc(c.ties, tied{o, string(e.key)}, tied.compare)
	if !found {
		return
	}
	if c.ties = slices.Delete(c.ties, i, i+1); len(c.ties) == 0 {
		c.ties = nil
		s.table.touch(c)
	} else if len(c.ties) < cap(c.ties)/4 {
		c.ties = slices.Clone(c.ties)
	}
}

// untieAll unties the entries of an object without reading them.
func (s *State) untieAll(o *object) {
	for _, c := range s.table.holders.all() {
		if c.ties = slices.DeleteFunc(c.ties, func(t tied) bool { return t.object == o }); len(c.ties) == 0 {
			s.table.touch(c)
		}
	}
}
