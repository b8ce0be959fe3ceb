// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"errors"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// ErrSnapshot is the error for bytes that are no snapshot.
var ErrSnapshot = errors.New("data: damaged snapshot")

// Restore reads a snapshot, which may be cut into other pieces. The state does not refer to them. A snapshot of a later
// release gives an empty state that is not Known. progress is for SetProgress, and Restore calls it, too.
func Restore(pieces [][]byte, progress func()) (*State, error) {
	return Consume(slices.Clone(pieces), progress)
}

// Consume is Restore, but removes each piece from the list when it reads it, so that its memory can be freed.
func Consume(pieces [][]byte, progress func()) (*State, error) {
	r := joined{next: pieces, consumes: true, meter: meter{report: progress}}
	for _, p := range pieces {
		r.left += len(p)
	}
	rules := ruleSet(r.uvarint())
	s := New(update.Epoch(r.uvarint()))
	s.SetProgress(progress)
	switch s.rules = rules; {
	case rules == 0:
		return nil, ErrSnapshot
	case !s.Known():
		return s, nil
	}
	if s.rules.hasReadBound() {
		s.readBound = r.readBound()
	}
	s.at, s.sum = r.uvarint(), r.uvarint()
	s.limit = int64(r.uvarint())
	if s.rules.followsClock() {
		r.versions(s)
		r.sessionLease(s)
		s.ceiling = int64(r.uvarint())
		s.clock, s.lastLease = r.uvarint(), btree.LeaseID(r.uvarint())
	}
	if s.rules.hasTimedTicks() {
		s.commitMillis = min(r.uvarint(), maxCommitMillis)
	}
	s.unsummed = cursor{r.string(), r.string(), r.string()}
	for range r.count() {
		s.owners[update.Owner(r.uvarint())] = &owner{aliveAt: r.uvarint()}
	}
	if !r.clients(s, true) || !r.clients(s, false) {
		return nil, ErrSnapshot
	}
	for range r.count() {
		sp := newSpace(r.string())
		bytes := int64(r.uvarint())
		sp.bytes = clamp(bytes)
		s.bytes += bytes
		if s.spaces[sp.name] != nil {
			return nil, ErrSnapshot
		}
		s.add(sp)
		if s.rules.hasLeases() && !r.leases(s, sp) {
			return nil, ErrSnapshot
		}
		if s.rules.hasExactImports() {
			sp.imported = r.uvarint()
		}
		if s.rules.exemptsMachines() {
			sp.machineBytes = clamp(int64(r.uvarint()))
		}
		for range r.count() {
			if !r.object(s, sp) {
				return nil, ErrSnapshot
			}
		}
		if !sp.hasOnlyUsedLeases() {
			return nil, ErrSnapshot
		}
	}
	if s.rules.hasStore() && !r.store(s) {
		return nil, ErrSnapshot
	}
	if s.rules.hasExactImports() && !r.stagings(s) {
		return nil, ErrSnapshot
	}
	if r.short || r.left > 0 || !s.hasSessions() {
		return nil, ErrSnapshot
	}
	return s, nil
}

// clients reads rows of the table. holds says whether they have ephemeral entries.
func (r *joined) clients(s *State, holds bool) bool {
	for range r.count() {
		c := &client{registration: update.Registration(r.uvarint()), id: r.uvarint(), last: r.uvarint(),
			first: r.uvarint(), owner: update.Owner(r.uvarint()), since: r.uvarint()}
		if s.rules.hasShortLeases() {
			c.lease = update.ShortLeaseOf(r.uvarint())
		}
		for range r.count() {
			c.answers = append(c.answers, answer{outcome: update.Outcome(r.byte()), counter: r.byte() == 1, version: r.uvarint(), count: r.uvarint()})
		}
		if s.table.rows[c.registration] != nil || s.table.ids[c.id] != nil || c.first == 0 || c.last-c.first+1 != uint64(len(c.answers)) {
			return false
		}
		if h := s.owners[c.owner]; h != nil {
			h.count(c.lease, 1)
		} else if c.owner != 0 || c.lease != 0 {
			return false
		}
		s.table.insert(c, holds)
	}
	return true
}

// hasSessions reports whether each owner has clients, and each holder has ephemeral entries.
func (s *State) hasSessions() bool {
	for _, h := range s.owners {
		if h.clients == 0 {
			return false
		}
	}
	for _, c := range s.table.rows {
		if c.holds != (len(c.ephemerals) > 0) {
			return false
		}
	}
	return true
}

// object reads an object into a space.
func (r *joined) object(s *State, sp *space) bool {
	o := newObject(r.string(), update.Kind(r.byte()))
	if o.kind < update.Counter || o.kind > update.Log || (o.kind == update.Counter) != (o.name == "") ||
		sp.objects[o.name] != nil {
		return false
	}
	sp.add(o)
	o.frozen = r.string()
	for range r.count() {
		e := r.entry()
		if e.Version == 0 || (e.Lease != 0 && (o.kind != update.Map || len(o.name) > update.MaxName)) {
			return false
		}
		if (o.kind == update.Counter && len(e.Value) != 8) || !r.add(&e) {
			return false
		}
		if e.Lease != 0 {
			s.attachEntry(o, &e)
		}
		if e.Client != 0 && o.frozen == "" {
			c := s.table.rows[e.Client]
			if c == nil || !c.holds {
				return false
			}
			c.ephemerals = append(c.ephemerals, ephemeral{o, string(e.Key)}) // in their order, as the snapshot has them
		}
	}
	o.entries = r.table.Finish()
	s.countLock(o)
	return true
}

// add adds an entry to the table under way, and reports whether its key is new.
func (r *joined) add(e *btree.Entry) bool {
	r.encoded = btree.AppendEntry(r.encoded[:0], e)
	return r.table.AddAny(e.Key, r.encoded)
}

// entry reads an entry in the encoding of a leaf.
func (r *joined) entry() btree.Entry {
	r.meter.count()
	e := btree.Entry{Key: r.take(r.count())}
	v := r.uvarint()
	if v == 0 {
		e.ReadLong(r.uvarint)
		v = r.uvarint()
	}
	e.Version = v >> 1
	if v&1 != 0 {
		e.Client = update.Registration(r.uint64())
	}
	e.Value = r.take(r.count())
	return e
}

// joined takes values off the front of pieces, as if they were one. Once they are too short, it returns zeros.
type joined struct {
	b     []byte // the rest of a piece
	next  [][]byte
	left  int // bytes in all of them
	short bool

	consumes bool // take removes the pieces from the list

	table   btree.Builder
	encoded []byte // reused memory for an entry
	meter   meter
}

// take returns the next n bytes. They are valid as long as the pieces.
func (r *joined) take(n uint64) []byte {
	r.short = r.short || n > uint64(r.left)
	if r.short {
		return nil
	}
	r.left -= int(n)
	var out []byte
	for {
		k := min(int(n)-len(out), len(r.b))
		part := r.b[:k:k]
		r.b = r.b[k:]
		switch {
		case k == int(n):
			return part
		case out == nil:
			out = make([]byte, 0, n)
		}
		out = append(out, part...)
		if len(out) == int(n) {
			return out
		}
		r.b = r.next[0]
		if r.consumes {
			r.next[0] = nil
		}
		r.next = r.next[1:]
	}
}

func (r *joined) byte() byte {
	if b := r.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (r *joined) uint64() uint64 {
	if b := r.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (r *joined) string() string { return string(r.take(r.count())) }

func (r *joined) uvarint() uint64 {
	if n, k := binary.Uvarint(r.b); k > 0 {
		r.b = r.b[k:]
		r.left -= k
		return n
	}
	var b []byte // it is in two pieces, or malformed
	for {
		c := r.take(1)
		r.short = r.short || len(b) == binary.MaxVarintLen64
		if r.short {
			return 0
		}
		b = append(b, c[0])
		if c[0] < 0x80 {
			n, k := binary.Uvarint(b)
			r.short = k <= 0
			return n
		}
	}
}

// count reads the number of elements that follow. Each has at least one byte.
func (r *joined) count() uint64 {
	n := r.uvarint()
	r.short = r.short || n > uint64(r.left)
	if r.short {
		return 0
	}
	return n
}
