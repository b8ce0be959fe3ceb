// SPDX-License-Identifier: Apache-2.0

// Package lineage records the terms that have written a log.
//
// Each term begins with an entry that names its ring, and no two rings have one name. A term gives all its
// replicas the same log. So two logs that have the same such entry are equal up to it, and on to the next one in either
// log. Replicas therefore compare logs by the positions and hashes of these entries. That costs updates nothing, and
// still works when snapshots have replaced the entries. The entry that begins an epoch names no ring.
//
// Stored logs can lack these entries, and snapshots their Lineage, if release 0.1.0 took part. Replicas may then be
// unable to compare two logs. That is no conflict.
package lineage

import (
	"cmp"
	"encoding/binary"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

const (
	// MaxOrigins is how many terms a state carries. Readers of messages and of snapshot files accept no more.
	MaxOrigins = 128
	// MaxRemembered is how many terms a replica remembers. Beyond it, the oldest is forgotten.
	MaxRemembered = 1 << 14
)

// Lineage says which terms have written a log. The zero Lineage is unknown.
type Lineage struct {
	Family  update.Epoch    // first epoch of the data; the replicas begin another one after a conflict
	From    update.Position // Origins has all terms that began at this position or later
	Origins []Origin        // by position; lineages share them, so they never change
}

// Origin is the beginning of a term in a log. An entry that begins a new epoch is one, too.
type Origin struct {
	Position update.Position
	Hash     uint32 // of the term's first entry
}

// Before returns the lineage of the entries before a position.
func (l Lineage) Before(position update.Position) Lineage {
	k := len(l.Origins)
	for k > 0 && l.Origins[k-1].Position >= position {
		k--
	}
	return Lineage{l.Family, min(l.From, position), slices.Clip(l.Origins[:k])}
}

// Last returns the lineage of the last n terms.
func (l Lineage) Last(n int) Lineage {
	if k := len(l.Origins) - n; k > 0 {
		l.From, l.Origins = l.Origins[k-1].Position+1, l.Origins[k:]
	}
	return l
}

// Extend returns l with the earlier terms that another lineage remembers, if that has the first two terms of l. One
// would not prove a common past, because two forks can begin the same epoch.
func (l Lineage) Extend(other Lineage) Lineage {
	if other.From >= l.From || len(l.Origins) < 2 {
		return l
	}
	k := other.Index(l.Origins[0])
	switch {
	case k < 0 || k+1 == len(other.Origins) || other.Origins[k+1] != l.Origins[1]:
		return l
	case slices.Equal(other.Origins[k:], l.Origins): // the reports of most members share this memory
		l.Origins = slices.Clip(other.Origins)
	default:
		l.Origins = slices.Concat(other.Origins[:k], l.Origins)
	}
	l.From = other.From
	return l.Last(MaxRemembered)
}

// Index returns the index of a term in Origins, or -1.
func (l *Lineage) Index(o Origin) int {
	byPosition := func(a, b Origin) int { return cmp.Compare(a.Position, b.Position) }
	i, found := slices.BinarySearchFunc(l.Origins, o, byPosition)
	if !found || l.Origins[i] != o {
		return -1
	}
	return i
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

// Read reads what Append has written, and refuses more terms than limit.
func Read(r *binfmt.Reader, limit uint64) Lineage {
	l := Lineage{Family: update.Epoch(r.Uint64()), From: update.Position(r.Uvarint())}
	n := r.Uvarint()
	if n > min(limit, uint64(len(r.Rest))) {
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
