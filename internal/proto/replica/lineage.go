// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Each term begins with an entry that names its ring, and no two rings have one name. A term gives all its
// replicas the same log. So two logs that have the same such entry are equal up to it, and on to the next one in either
// log. Replicas therefore compare logs by the positions and hashes of these entries. That costs updates nothing, and
// still works when snapshots have replaced the entries. The entry that begins an epoch names no ring: see endEqually.
//
// Terms with a daemon of an older release write no such entry, and its snapshots have no Lineage. Replicas may then
// be unable to compare two logs. That is no conflict.

// maxOrigins is how many terms a Lineage remembers.
const maxOrigins = 128

// Lineage says which terms have written a log. The zero Lineage is unknown.
type Lineage struct {
	family  update.Epoch    // first epoch of the data; the replicas begin another one after a conflict
	from    update.Position // origins has all terms that began at this position or later
	origins []origin        // by position
}

// origin is the beginning of a term in a log. An entry that begins a new epoch is one, too: older releases write it.
type origin struct {
	position update.Position
	hash     uint32 // of the term's first entry
}

// note takes the entry at a position, which is the last one of the log.
func (l *Lineage) note(position update.Position, entry []byte) {
	switch kind(entry[0]) {
	case kindBegin:
		_, l.family, _ = parseList(entry)
		if position == 0 {
			return
		}
	case kindTerm:
		_, l.family = parseTerm(entry)
	default:
		return
	}
	if len(l.origins) == maxOrigins {
		l.from, l.origins = l.origins[0].position+1, l.origins[1:]
	}
	l.origins = append(l.origins, origin{position, crc32.ChecksumIEEE(entry)})
}

// before returns the lineage of the entries before a position, in memory of its own.
func (l Lineage) before(position update.Position) Lineage {
	k := len(l.origins)
	for k > 0 && l.origins[k-1].position >= position {
		k--
	}
	return Lineage{l.family, min(l.from, position), slices.Clone(l.origins[:k])}
}

// end is the position after the first entry of the last term; zero: the lineage has none.
func (l *Lineage) end() update.Position {
	if len(l.origins) == 0 {
		return 0
	}
	return l.origins[len(l.origins)-1].position + 1
}

// shared returns the position up to which two logs are known to be equal.
func (e *logSummary) shared(f *logSummary) update.Position {
	end := func(x *logSummary, i int) update.Position { // the position after the entries of term i
		if i+1 < len(x.lineage.origins) {
			return x.lineage.origins[i+1].position
		}
		return x.length
	}
	for i, o := range slices.Backward(e.lineage.origins) {
		k := slices.Index(f.lineage.origins, o)
		if k >= 0 && endEqually(e.lineage.origins[:i], f.lineage.origins[:k]) {
			return min(end(e, i), end(f, k))
		}
	}
	return 0
}

// endEqually reports whether the longer list ends with the shorter one. Equal origins need equal predecessors: the
// entry that begins an epoch names no ring, so two forks can write the same one.
func endEqually(a, b []origin) bool {
	n := min(len(a), len(b))
	return slices.Equal(a[len(a)-n:], b[len(b)-n:])
}

// conflicts reports whether f is known to lack a committed entry of e. Both are logs of one family.
func (e *logSummary) conflicts(f *logSummary) bool {
	shared := e.shared(f)
	if shared > 0 {
		return shared < e.committed
	}
	known := max(e.lineage.from, f.lineage.from)
	alone := func(o origin) bool { return known <= o.position && o.position < e.committed }
	return e.committed > f.length ||
		slices.ContainsFunc(e.lineage.origins, alone) || slices.ContainsFunc(f.lineage.origins, alone)
}

// check compares the lineage with the entries that a log still has.
func (l *Lineage) check(log *log) error {
	next := l.from
	for _, o := range l.origins {
		if o.position < next || o.position >= log.length ||
			o.position >= log.base && o.hash != crc32.ChecksumIEEE(log.at(o.position)) {
			return fmt.Errorf("the lineage has a term at position %d, which the log lacks", o.position)
		}
		next = o.position + 1
	}
	return nil
}

// Append appends the lineage as replicas send it, and as files have it. Numbers of variable length are varints.
//
//	family 8 · from · count · per origin: distance from the previous position, hash 4
func (l Lineage) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(l.family))
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(l.from)), uint64(len(l.origins)))
	previous := l.from
	for _, o := range l.origins {
		b = binary.BigEndian.AppendUint32(binary.AppendUvarint(b, uint64(o.position-previous)), o.hash)
		previous = o.position
	}
	return b
}

// ParseLineage reads what Append has written.
func ParseLineage(b []byte) (l Lineage, ok bool) {
	r := binfmt.Reader{Rest: b}
	l = readLineage(&r)
	return l, r.Done()
}

func readLineage(r *binfmt.Reader) Lineage {
	l := Lineage{family: update.Epoch(r.Uint64()), from: update.Position(r.Uvarint())}
	n := r.Uvarint()
	if n > maxOrigins {
		r.Short = true
		return Lineage{}
	}
	position := l.from
	for range n {
		position += update.Position(r.Uvarint())
		l.origins = append(l.origins, origin{position, r.Uint32()})
	}
	return l
}
