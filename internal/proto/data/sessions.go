// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// The ephemeral entries of a client end with its session. The daemons watch the sessions, and end them with an
// update. The update has the position up to which its daemon knew the session. It does nothing if the session was
// attached after that, or its owner has sent a keepalive.

// owner is the record of an Owner at which clients have sessions.
type owner struct {
	aliveAt uint64 // position at which it was alive
	clients int
	leases  map[update.ShortLease]int // counts the clients with each short lease
}

// ephemeral is an entry that ends with the session of a client.
type ephemeral struct {
	object *object
	key    string
}

func (a ephemeral) compare(b ephemeral) int {
	if a.object == b.object {
		return strings.Compare(a.key, b.key)
	}
	return cmp.Or(strings.Compare(a.object.space.name, b.object.space.name), strings.Compare(a.object.name, b.object.name))
}

// Owners calls yield for the owners where clients have sessions, in their order, until it returns false. aliveAt is the
// position at which an owner was alive.
func (s *State) Owners(yield func(owner update.Owner, aliveAt uint64) bool) {
	for _, id := range slices.Sorted(maps.Keys(s.owners)) {
		if !yield(id, s.owners[id].aliveAt) {
			return
		}
	}
}

// LastKeepalive returns a number that changes whenever an owner begins, proves to be alive, or loses its shortest
// leases. It is no part of a snapshot.
func (s *State) LastKeepalive() uint64 { return s.lastKeepalive }

// Session returns the owner of a client's session, the position of the attach, and the number of ephemeral entries.
// owner is zero if the client is not attached. ok is false if its registration has ended.
func (s *State) Session(client update.Registration) (owner update.Owner, since uint64, ephemerals int, ok bool) {
	if c := s.table.rows[client]; c != nil {
		return c.owner, c.since, len(c.ephemerals), true
	}
	return 0, 0, 0, false
}

// attach moves the session of a client to an owner. It also proves that the owner is alive.
func (s *State) attach(client update.Registration, id update.Owner, lease update.ShortLease) {
	c := s.table.rows[client]
	if c == nil || id == 0 {
		return
	}
	s.detach(c)
	h := s.owners[id]
	if h == nil {
		h = &owner{}
		s.owners[id] = h
	}
	h.aliveAt, s.lastKeepalive = s.at, s.at
	h.count(lease, 1)
	c.owner, c.since = id, s.at
	c.lease = lease
	s.diskLogs.touchSession(c)
}

// standIn returns the owner of a session that has ephemeral entries before a daemon has attached it.
func (c *client) standIn() update.Owner { return update.Owner(c.registration) }

// detach removes a client from the owner of its session.
func (s *State) detach(c *client) {
	if h := s.owners[c.owner]; h != nil {
		h.count(c.lease, -1)
		if h.clients == 0 {
			delete(s.owners, c.owner)
		}
	}
	c.owner, c.since = 0, 0
	c.lease = 0
}

func (s *State) keepalive(id update.Owner) {
	if h := s.owners[id]; h != nil {
		h.aliveAt, s.lastKeepalive = s.at, s.at
	}
}

func (s *State) part(client update.Registration, since uint64) {
	if c := s.table.rows[client]; c != nil && c.since == since {
		s.endSession(c)
	}
}

func (s *State) lost(id update.Owner, aliveAt uint64) {
	if h := s.owners[id]; h != nil && h.aliveAt <= aliveAt {
		s.endSessions(func(c *client) bool { return c.owner == id })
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
	for o := s.table.nextToEvict(c, s.rules); o != nil; o = s.table.nextToEvict(c, s.rules) {
		s.remove(o)
	}
}

func (s *State) endSession(c *client) {
	s.detach(c)
	s.deleteEphemerals(s.release(c))
}

// endSessions ends the sessions of many clients. Their entries end in one order, the same in all daemons.
func (s *State) endSessions(of func(*client) bool) {
	var ephemerals []ephemeral
	for _, c := range slices.Concat(s.table.holders.all(), s.table.ring.all()) {
		if of(c) {
			s.detach(c)
			ephemerals = append(ephemerals, s.release(c)...)
		}
	}
	slices.SortFunc(ephemerals, ephemeral.compare)
	s.deleteEphemerals(ephemerals)
}

// release empties the list of a client's ephemeral entries, and returns it.
func (s *State) release(c *client) []ephemeral {
	ephemerals := c.ephemerals
	c.ephemerals = nil
	if len(ephemerals) > 0 {
		s.table.touch(c)
	}
	return ephemerals
}

// deleteEphemerals deletes the entries that release has returned.
func (s *State) deleteEphemerals(ephemerals []ephemeral) {
	for _, t := range ephemerals {
		s.expire(t.object, []byte(t.key))
	}
}

// trackEphemeral adds an entry to the list of its client.
func (s *State) trackEphemeral(o *object, e *btree.Entry) {
	c := s.table.rows[e.Client]
	if c == nil || o.frozen != "" {
		return
	}
	t := ephemeral{o, string(e.Key)}
	if i, found := slices.BinarySearchFunc(c.ephemerals, t, ephemeral.compare); !found {
		c.ephemerals = slices.Insert(c.ephemerals, i, t)
	}
	if !c.holds {
		s.table.touch(c)
	}
}

// untrackEphemeral removes an entry from the list of its client. When a session ends, that list is already empty.
func (s *State) untrackEphemeral(o *object, e *btree.Entry) {
	c := s.table.rows[e.Client]
	if c == nil || len(c.ephemerals) == 0 {
		return
	}
	i, found := slices.BinarySearchFunc(c.ephemerals, ephemeral{o, string(e.Key)}, ephemeral.compare)
	if !found {
		return
	}
	c.ephemerals = slices.Delete(c.ephemerals, i, i+1)
	if len(c.ephemerals) == 0 {
		c.ephemerals = nil
		s.table.touch(c)
	} else if len(c.ephemerals) < cap(c.ephemerals)/4 {
		c.ephemerals = slices.Clone(c.ephemerals)
	}
}

// untrackEphemerals removes the entries of an object from these lists without reading them.
func (s *State) untrackEphemerals(o *object) {
	for _, c := range s.table.holders.all() {
		c.ephemerals = slices.DeleteFunc(c.ephemerals, func(t ephemeral) bool { return t.object == o })
		if len(c.ephemerals) == 0 {
			s.table.touch(c)
		}
	}
}

// isAtEphemeralLimit reports whether a client may have no further ephemeral entry.
func (s *State) isAtEphemeralLimit(c *client) bool {
	return len(c.ephemerals) >= update.MaxEphemerals || (!c.holds && s.table.held >= update.MaxHolders)
}
