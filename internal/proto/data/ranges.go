// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// A Range is the keys of a map from From up to End, without End. An empty End is no end. Without an Object, the range
// is the whole space.
type Range struct {
	Space, Object string
	From, End     string
}

func (r *Range) contains(object, key []byte) bool {
	return r.Object == "" || r.Object == string(object) && r.From <= string(key) && r.endsAfter(key)
}

func (r *Range) endsAfter(key []byte) bool { return r.End == "" || string(key) < r.End }

// scan yields the entries of an object that are in the range.
func (r *Range) scan(o *object, yield func(btree.Entry) bool) {
	o.entries.From([]byte(r.From), func(e btree.Entry) bool { return r.endsAfter(e.Key) && yield(e) })
}

// rangeOf returns the range of a WriteDeleteRange.
func rangeOf(u *update.Parsed, w *update.ParsedWrite) *Range {
	return &Range{Space: string(u.Space), Object: string(w.Object), From: string(w.Key), End: string(w.End)}
}

// objectsIn returns the objects that have a part of a range, in their order.
func (s *State) objectsIn(r *Range) []*object {
	if r.Object != "" {
		o := s.named(r.Space, r.Object)
		if o == nil {
			return nil
		}
		return []*object{o}
	}
	sp := s.spaces[r.Space]
	if sp == nil {
		return nil
	}
	return slices.Collect(sp.names.from(""))
}

const (
	// listedBytes bounds the changes that a delete of a range lists. They must fit into the queue of each client.
	listedBytes = 1 << 20
	// listedCost is the cost of such a change beside its key.
	listedCost = 32
	// passGain is how many leases dropLeasesIn scans in the time that one separate drop takes.
	passGain = 10
	// A range of manyKeys consists mostly of whole leaves, so the history can share shorter values from them.
	manyKeys = 256
)

// deleteRange deletes a range. It is the only write of its transaction, so nothing undoes it. The value of the answer
// is the number of keys and counters that are gone. It keeps the current object in *present, for a panic.
func (s *State) deleteRange(r *Range, present **object) Answer {
	objects := s.objectsIn(r)
	for _, o := range objects {
		if o.frozen != "" {
			return Answer{Outcome: update.Frozen, Value: o.whyFrozen()}
		}
		if r.Object != "" && o.kind != update.Map {
			return Answer{Outcome: update.WrongKind}
		}
	}
	count, listed, leased := 0, 0, 0
	for _, *present = range objects {
		r.scan(*present, func(e btree.Entry) bool {
			listed += listedCost + len(e.Key)
			if e.Lease != 0 {
				leased++
			}
			return true
		})
	}
	if listed > s.listedLimit {
		s.unlisted = r
	}
	inOnePass := s.unlisted != nil && leased > 0 && leased > s.spaces[r.Space].leases.Len()/passGain
	if inOnePass {
		s.dropLeasesIn(s.spaces[r.Space], r)
	}
	for _, *present = range objects {
		o := *present
		count += o.entries.Len()
		s.cutRange(o, r, s.unlisted == nil, inOnePass)
		count -= o.entries.Len()
		s.dropIfEmpty(o)
	}
	*present = nil
	if s.store != nil && r.Space == update.StoreSpace && r.Object == "" { // granted leases have outlasted their entries
		for _, id := range s.Leases() {
			s.endLease(s.store.keys.space, btree.LeaseID(id))
		}
	}
	return Answer{Outcome: update.Done, Value: encodeCount(int64(count))}
}

// cutRange deletes the entries of an object that are in a range. isListed asks for a change for each. detached says
// that their leases are gone already.
func (s *State) cutRange(o *object, r *Range, isListed, detached bool) {
	from, end := []byte(r.From), []byte(r.End)
	count := o.entries.Between(from, end)
	copied := btree.AloneBytes
	if count >= manyKeys {
		copied = btree.CopiedBytes
	}
	for it := o.entries.Seek(from); count > 0; count-- {
		e := it.Entry()
		if detached && o.store == nil { // the history keeps the lease of an entry
			s.growObject(o, -o.sizeOf(&e))
			e.Lease = 0
			s.untrack(o, &e)
		} else {
			s.retire(o, &e, it.Ref(), copied)
		}
		if isListed {
			s.changed(o, bytes.Clone(e.Key), nil, s.at)
		}
		it.Next()
	}
	o.entries.Cut(from, end, s.snapshots)
}
