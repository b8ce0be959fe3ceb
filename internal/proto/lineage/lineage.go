// SPDX-License-Identifier: Apache-2.0

// Package lineage records the terms that have written a log.
//
// Each term begins with an entry that names its ring, and no two rings have one name. A term gives all its
// replicas the same log. So two logs that have the same such entry are equal up to it, and on to the next one in either
// log. Replicas therefore compare logs by the positions and hashes of these entries. That costs updates nothing, and
// still works when snapshots have replaced the entries. The entry that begins an epoch names no ring.
//
// Terms with a daemon of an older release write no such entry, and its snapshots have no Lineage. Replicas may then
// be unable to compare two logs. That is no conflict.
package lineage

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// MaxOrigins is how many terms a Lineage remembers.
const MaxOrigins = 128

// Lineage says which terms have written a log. The zero Lineage is unknown.
type Lineage struct {
	Family  update.Epoch    // first epoch of the data; the replicas begin another one after a conflict
	From    update.Position // Origins has all terms that began at this position or later
	Origins []Origin        // by position
}

// Origin is the beginning of a term in a log. An entry that begins a new epoch is one, too: older releases write it.
type Origin struct {
	Position update.Position
	Hash     uint32 // of the term's first entry
}

// Before returns the lineage of the entries before a position, in memory of its own.
func (l Lineage) Before(position update.Position) Lineage {
	k := len(l.Origins)
	for k > 0 && l.Origins[k-1].Position >= position {
		k--
	}
	return Lineage{l.Family, min(l.From, position), slices.Clone(l.Origins[:k])}
}

// End is the position after the first entry of the last term; zero: the lineage has none.
func (l *Lineage) End() update.Position {
	if len(l.Origins) == 0 {
		return 0
	}
	return l.Origins[len(l.Origins)-1].Position + 1
}

// Append appends the lineage as replicas send it, and as files have it. Numbers of variable length are varints.
//
//	family 8 · from · count · per origin: distance from the previous position, hash 4
func (l Lineage) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(l.Family))
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(l.From)), uint64(len(l.Origins)))
	previous := l.From
	for _, o := range l.Origins {
		b = binary.BigEndian.AppendUint32(binary.AppendUvarint(b, uint64(o.Position-previous)), o.Hash)
		previous = o.Position
	}
	return b
}

// Read reads what Append has written.
func Read(r *binfmt.Reader) Lineage {
	l := Lineage{Family: update.Epoch(r.Uint64()), From: update.Position(r.Uvarint())}
	n := r.Uvarint()
	if n > MaxOrigins {
		r.Short = true
		return Lineage{}
	}
	position := l.From
	for range n {
		position += update.Position(r.Uvarint())
		l.Origins = append(l.Origins, Origin{position, r.Uint32()})
	}
	return l
}
