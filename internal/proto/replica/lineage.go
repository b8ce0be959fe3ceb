// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"hash/crc32"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/update"
)

// noteOrigin takes the entry at a position, which is the last one of the log.
func noteOrigin(l *Lineage, position update.Position, entry []byte) {
	switch kind(entry[0]) {
	case kindBegin:
		_, l.Family, _ = parseList(entry)
		if position == 0 {
			return
		}
	case kindTerm:
		_, l.Family = parseTerm(entry)
	default:
		return
	}
	if len(l.Origins) == lineage.MaxOrigins {
		l.From, l.Origins = l.Origins[0].Position+1, l.Origins[1:]
	}
	l.Origins = append(l.Origins, lineage.Origin{Position: position, Hash: crc32.ChecksumIEEE(entry)})
}

// checkLineage compares the lineage with the entries that a log still has.
func checkLineage(l *Lineage, log *log) error {
	next := l.From
	for _, o := range l.Origins {
		if o.Position < next || o.Position >= log.length ||
			(o.Position >= log.base && o.Hash != crc32.ChecksumIEEE(log.at(o.Position))) {
			return fmt.Errorf("the lineage has a term at position %d, which the log lacks", o.Position)
		}
		next = o.Position + 1
	}
	return nil
}

// ParseLineage reads what Lineage.Append has written.
func ParseLineage(b []byte) (l Lineage, ok bool) {
	r := binfmt.Reader{Rest: b}
	l = lineage.Read(&r)
	return l, r.Done()
}
