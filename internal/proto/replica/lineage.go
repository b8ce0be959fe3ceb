// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"

	"evensong/internal/proto/field"
)

// maxOrigins is how many primaries a Lineage remembers.
const maxOrigins = 128

// Lineage says which primaries have written a log. The zero Lineage is unknown.
type Lineage struct {
	family  uint64   // name of the data, before the replicas gave it others after a mismatch
	from    uint64   // origins has all primaries that began at this position or later
	origins []origin // by position
}

// origin is the beginning of a primary in a log.
type origin struct {
	position uint64
	hash     uint32 // of its first entry
}

// Append appends the lineage as replicas send it, and as files have it. Numbers of variable length are varints.
//
//	family 8 · from · count · per origin: distance from the previous position, hash 4
func (l Lineage) Append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, l.family)
	b = binary.AppendUvarint(binary.AppendUvarint(b, l.from), uint64(len(l.origins)))
	previous := l.from
	for _, o := range l.origins {
		b = binary.BigEndian.AppendUint32(binary.AppendUvarint(b, o.position-previous), o.hash)
		previous = o.position
	}
	return b
}

// ParseLineage reads what Append has written.
func ParseLineage(b []byte) (l Lineage, ok bool) {
	r := field.Reader{Rest: b}
	l = readLineage(&r)
	return l, r.Done()
}

func readLineage(r *field.Reader) Lineage {
	l := Lineage{family: r.Uint64(), from: r.Uvarint()}
	n := r.Uvarint()
	if n > maxOrigins {
		r.Short = true
		return Lineage{}
	}
	position := l.from
	for range n {
		position += r.Uvarint()
		l.origins = append(l.origins, origin{position, r.Uint32()})
	}
	return l
}
