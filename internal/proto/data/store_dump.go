// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"evensong/internal/proto/btree"
)

// dumpRowBytes is the memory of a dumpRow.
const dumpRowBytes = 32

// A Dump is a view of the store that lists all keys in the order of their last puts, as etcd's database does. Any one
// goroutine may use it. Call SortAt or SortLasting once, before Keys.
type Dump struct {
	view   *Store
	leases btree.Table
	bytes  int // of the space
	total  int // of the state

	at      Moment
	rows    []dumpRow
	deleted [][]byte
}

// A dumpRow has only what the sort needs, because a store can have millions of keys.
type dumpRow struct {
	mod int64
	key []byte
}

// Dump returns a dump of the store. It takes as little time as a view.
func (s *State) Dump() *Dump {
	sp := s.store.keys.space
	total := s.Bytes() + s.store.historyBytes
	return &Dump{view: s.StoreView(), leases: sp.leases.Clone(), bytes: sp.bytes, total: total}
}

// Sizes returns the size of the store's space, and the size of all data with the history.
func (d *Dump) Sizes() (space, total int) { return d.bytes, d.total }

// Store returns the view. It must not be read after the sort, which drops the history that the dump does not need.
func (d *Dump) Store() *Store { return d.view }

// Memory returns the bytes that a sort at a revision allocates. It also returns the bytes that the sorted dump keeps
// alive if updates replace all keys.
func (d *Dump) Memory(revision int64) (sorting, kept int) {
	kept = d.bytes
	if revision < d.view.revision {
		kept += d.view.historyBytes
	}
	return dumpRowBytes * (d.view.keys.entries.Len() + d.changesFrom(revision)), kept
}

func (d *Dump) changesFrom(revision int64) int {
	return d.view.byTime.Between(Moment{Revision: revision}.append(nil), nil)
}

// SortAt selects the keys that a read at a revision returns.
func (d *Dump) SortAt(revision int64) error {
	st := d.view
	switch {
	case revision < st.compacted:
		return ErrCompacted
	case revision > st.revision:
		return ErrFuture
	}
	d.rows = make([]dumpRow, 0, st.keys.entries.Len()+d.changesFrom(revision+1))
	d.at = Moment{Revision: revision + 1}
	r := reader{Store: st, left: math.MaxInt}
	r.scan(AllKeys, d.at, func(kv KeyValue, _ btree.Ref) bool {
		d.rows = append(d.rows, dumpRow{kv.Mod, kv.Key})
		return true
	})
	d.sort()
	return nil
}

// SortLasting selects the present keys, except for those that end with a session.
func (d *Dump) SortLasting() {
	st := d.view
	d.rows = make([]dumpRow, 0, st.keys.entries.Len())
	d.at = Moment{Revision: st.revision + 1}
	st.keys.entries.From(nil, func(e btree.Entry) bool {
		if e.Client == 0 {
			d.rows = append(d.rows, dumpRow{etcdNumbers(e.Revisions).Mod, e.Key})
		}
		return true
	})
	d.deleted = make([][]byte, 0, d.changesFrom(st.revision))
	for key := range st.ChangedKeys(st.revision) {
		if !st.keys.entries.Find(key).Found() {
			d.deleted = append(d.deleted, key)
		}
	}
	slices.SortFunc(d.deleted, bytes.Compare)
	d.deleted = slices.CompactFunc(d.deleted, bytes.Equal)
	d.sort()
}

func (d *Dump) sort() {
	st := d.view
	if d.at.Revision > st.revision {
		st.byKey = btree.Table{}
		st.byTime = btree.Table{}
	}
	slices.SortFunc(d.rows, func(a, b dumpRow) int {
		if a.mod != b.mod {
			return cmp.Compare(a.mod, b.mod)
		}
		return bytes.Compare(a.key, b.key)
	})
}

// Keys yields the selected keys by their mod revisions. The keys of one revision are in their own order.
func (d *Dump) Keys() iter.Seq[*KeyValue] {
	return func(yield func(*KeyValue) bool) {
		r := reader{Store: d.view}
		for _, row := range d.rows {
			if !yield(r.get(row.key, d.at)) {
				return
			}
		}
	}
}

// Deleted returns the keys that the last revision has deleted. Only SortLasting finds them.
func (d *Dump) Deleted() [][]byte { return d.deleted }

// Leases yields the ID and the time to live of each lease, also of those that native programs have made with a put.
// The IDs ascend as unsigned numbers.
func (d *Dump) Leases() iter.Seq2[int64, time.Duration] {
	return func(yield func(int64, time.Duration) bool) {
		d.leases.From(nil, func(row btree.Entry) bool {
			return yield(int64(leaseIn(row.Key)), time.Duration(readLease(row.Value).ttl)*time.Millisecond)
		})
	}
}
