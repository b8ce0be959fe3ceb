// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// entry is a key with its value.
type entry struct {
	key, value []byte
	version    uint64              // position of the update that wrote it; zero: there is no such key
	client     update.Registration // whose session it ends with; zero: it is not ephemeral
	lease      leaseID             // the lease that ends it; zero: it has no time to live
	revisions
}

// revisions are the numbers of an entry in the store. They are zero in other maps, and in older entries.
type revisions struct{ create, mod, puts int64 }

// numbers returns the revisions as etcd's clients see them.
func (r revisions) numbers() revisions {
	if r.mod == 0 {
		return revisions{1, 1, 1}
	}
	return r
}

// readLong reads the fields of an entry between the zero and its version. next reads a number.
func (e *entry) readLong(next func() uint64) {
	e.lease = leaseID(next())
	if e.lease == 0 {
		e.lease = leaseID(next())
		e.revisions = revisions{int64(next()), int64(next()), int64(next())}
	}
}

// isPermanent reports whether only a write can end the entry.
func (e *entry) isPermanent() bool { return e.client == 0 && e.lease == 0 }

// sizeOf returns the bytes that an entry counts against the limits. An ephemeral entry counts twice, because its client
// lists it.
func (o *object) sizeOf(e *entry) int {
	n := entryCost + len(e.key) + len(e.value)
	if e.lease != 0 {
		n += leaseCost + len(o.space.name) + len(o.name) + len(e.key)
	}
	if e.client != 0 {
		n *= 2
	}
	return n
}

func appendEntry(b []byte, e *entry) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(e.key))), e.key...)
	if e.mod != 0 {
		b = appendInts(append(b, 0, 0), int64(e.lease), e.create, e.mod, e.puts)
	} else if e.lease != 0 {
		b = binary.AppendUvarint(append(b, 0), uint64(e.lease))
	}
	if e.client == 0 {
		b = binary.AppendUvarint(b, e.version<<1)
	} else {
		b = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, e.version<<1|1), uint64(e.client))
	}
	return append(binary.AppendUvarint(b, uint64(len(e.value))), e.value...)
}

func readEntry(r *binfmt.Reader) (e entry) {
	e.key = r.Take(int(min(r.Uvarint(), leafMost)))
	v := r.Uvarint()
	if v == 0 {
		e.readLong(r.Uvarint)
		v = r.Uvarint()
	}
	e.version = v >> 1
	if v&1 != 0 {
		e.client = update.Registration(r.Uint64())
	}
	e.value = r.Take(int(min(r.Uvarint(), leafMost)))
	return e
}

// leafMost is more than any key or value has.
const leafMost = 1 << 30
