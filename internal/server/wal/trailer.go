// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

const (
	trailerMark  = 1<<32 - 1 // in place of the length of an entry
	trailerBytes = 20        // without the optional last byte
)

// trailerOf returns the trailer of a change, or nil for the zero Protection. The next call overwrites the bytes.
func (l *Log) trailerOf(c *replica.Change) []byte {
	if c.Protection == (replica.Protection{}) {
		return nil
	}
	b := binary.BigEndian.AppendUint32(l.trailer[:0], trailerMark)
	b = appendWords(b, c.UsedAt, uint64(c.Resisted))
	if c.Aside {
		b = append(b, 1)
	}
	return b
}

// protection returns the content of the trailer; zero: the record has none. A later release may extend the trailer.
func (r *record) protection() replica.Protection {
	for b := r.entries; len(b) >= trailerBytes; {
		length := binary.BigEndian.Uint32(b)
		if length == trailerMark {
			return replica.Protection{
				UsedAt:   binary.BigEndian.Uint64(b[4:]),
				Resisted: update.Epoch(binary.BigEndian.Uint64(b[12:])),
				Aside:    len(b) > trailerBytes && b[trailerBytes] == 1,
			}
		}
		b = b[min(4+uint64(length), uint64(len(b))):]
	}
	return replica.Protection{}
}
