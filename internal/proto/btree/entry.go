// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"encoding/binary"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Entry is a key with its value.
type Entry struct {
	Key, Value []byte
	Version    uint64              // position of the update that wrote it; zero: there is no such key
	Client     update.Registration // whose session it ends with; zero: it is not ephemeral
	Lease      LeaseID             // the lease that ends it; zero: it has no time to live
	Revisions
}

// Revisions are the numbers of an entry in the store. They are zero in other maps, and in older entries.
type Revisions struct{ Create, Mod, Puts int64 }

// ReadLong reads the fields of an entry between the zero and its version. next reads a number.
func (e *Entry) ReadLong(next func() uint64) {
	e.Lease = LeaseID(next())
	if e.Lease == 0 {
		e.Lease = LeaseID(next())
		e.Revisions = Revisions{int64(next()), int64(next()), int64(next())}
	}
}

// IsPermanent reports whether only a write can end the entry.
func (e *Entry) IsPermanent() bool { return e.Client == 0 && e.Lease == 0 }

// AppendEntry appends the encoding of an entry, as tables and snapshots have it.
func AppendEntry(b []byte, e *Entry) []byte { return append(AppendHead(b, e), e.Value...) }

// AppendHead appends the encoding of an entry, except for the bytes of its value.
func AppendHead(b []byte, e *Entry) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(e.Key))), e.Key...)
	if e.Mod != 0 {
		b = append(b, 0, 0)
		for _, n := range []int64{int64(e.Lease), e.Create, e.Mod, e.Puts} {
			b = binary.AppendUvarint(b, uint64(n))
		}
	} else if e.Lease != 0 {
		b = binary.AppendUvarint(append(b, 0), uint64(e.Lease))
	}
	if e.Client == 0 {
		b = binary.AppendUvarint(b, e.Version<<1)
	} else {
		b = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, e.Version<<1|1), uint64(e.Client))
	}
	return binary.AppendUvarint(b, uint64(len(e.Value)))
}

// ReadEntry reads the result of AppendEntry.
func ReadEntry(r *binfmt.Reader) (e Entry) {
	e.Key = r.Take(int(min(r.Uvarint(), leafMost)))
	v := r.Uvarint()
	if v == 0 {
		e.ReadLong(r.Uvarint)
		v = r.Uvarint()
	}
	e.Version = v >> 1
	if v&1 != 0 {
		e.Client = update.Registration(r.Uint64())
	}
	e.Value = r.Take(int(min(r.Uvarint(), leafMost)))
	return e
}

// leafMost is more than any key or value has.
const leafMost = 1 << 30

// LeaseID identifies a lease in its space; zero: none.
type LeaseID uint64
