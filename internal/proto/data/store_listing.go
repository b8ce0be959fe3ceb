// SPDX-License-Identifier: Apache-2.0

package data

import (
	"iter"
	"math"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
)

// A view does not collect the keys of a long range. It only measures them, so that the caller can reserve memory
// before it reads them with Result.All.

// fewKeys is the highest limit of a range whose keys a view collects.
const fewKeys = 8

// A listing stands for the keys of a range in a view.
type listing struct {
	view  *Store
	keys  Keys
	query Query
	at    Moment
	size  Size
}

// A Size is the size of the keys that a result shows.
type Size struct {
	Keys   int
	Bytes  int // bounds the keys and values, with their lengths and numbers as varints
	Sorted int // KeyValues that All needs in memory, for a sort
}

// mostNumberBytes bounds the lengths and numbers of a KeyValue as varints. Revisions are below 2^53.
const mostNumberBytes = 3 + 4 + 3*8 + 10

// size returns the bytes of kv in a Size.
func (kv *KeyValue) size() int {
	lengths := binfmt.UvarintBytes(len(kv.Key)) + binfmt.UvarintBytes(len(kv.Value))
	revisions := binfmt.UvarintBytes(uint64(kv.Create)) + binfmt.UvarintBytes(uint64(kv.Mod)) + binfmt.UvarintBytes(uint64(kv.Version))
	return len(kv.Key) + len(kv.Value) + lengths + revisions + binfmt.UvarintBytes(uint64(kv.Lease))
}

// Size measures the keys of a result and of its operations.
func (r *Result) Size() (size Size) {
	if r.listing != nil {
		return r.listing.size
	}
	size.Keys = len(r.KVs)
	for i := range r.KVs {
		size.Bytes += len(r.KVs[i].Key) + len(r.KVs[i].Value) + mostNumberBytes
	}
	for i := range r.Results {
		inner := r.Results[i].Size()
		size.Keys += inner.Keys
		size.Bytes += inner.Bytes
		size.Sorted += inner.Sorted
	}
	return size
}

// All yields the keys that the result of one operation shows. A yielded pointer is valid until the next one. Calls must
// not be concurrent.
func (r *Result) All() iter.Seq[*KeyValue] {
	return func(yield func(*KeyValue) bool) {
		l := r.listing
		if l != nil && l.query.isInOrder() {
			l.each(yield)
			return
		}
		if l != nil {
			r.listing = nil
			sorter := reader{Store: l.view, left: math.MaxInt, expected: l.size.Sorted}
			sorter.query(l.keys, &l.query, l.at, r)
		}
		for i := range r.KVs {
			if !yield(&r.KVs[i]) {
				return
			}
		}
	}
}

// each yields the keys of a listing that needs no sort.
func (l *listing) each(yield func(*KeyValue) bool) {
	r := reader{Store: l.view, left: math.MaxInt}
	left := l.size.Keys
	if left == 0 {
		return
	}
	var next KeyValue
	r.scan(l.keys, l.query.moment(l.at), func(kv KeyValue, _ btree.Ref) bool {
		if !l.query.admits(&kv) {
			return true
		}
		next = kv
		if l.query.KeysOnly {
			next.Value = nil
		}
		left--
		return yield(&next) && left > 0
	})
}

// list fills the result of a range, or gives it a listing.
func (r *reader) list(k Keys, q *Query, at Moment, out *Result) {
	hasLowLimit := q.Limit > 0 && q.Limit <= fewKeys
	isShort := len(k.End) == 0 || q.CountOnly || hasLowLimit
	if !r.isView || isShort {
		r.query(k, q, at, out)
		return
	}
	out.KVs = nil
	out.Count = 0
	out.More = false
	out.listing = &listing{view: r.Store, keys: k, query: *q, at: at}
	size := &out.listing.size
	largest := 0
	whole := r.scan(k, q.moment(at), func(kv KeyValue, _ btree.Ref) bool {
		out.Count++
		if !q.admits(&kv) {
			return true
		}
		r.left -= viewWork
		out.More = q.Limit > 0 && int64(size.Keys) >= q.Limit
		if out.More && q.isInOrder() {
			return false
		}
		if q.KeysOnly {
			kv.Value = nil
		}
		bytes := kv.size()
		largest = max(largest, bytes)
		size.Keys++
		size.Bytes += bytes
		return true
	})
	if !whole {
		out.Count = r.count(k, q.moment(at))
	}
	if q.isInOrder() {
		return
	}
	size.Sorted = size.Keys
	if out.More {
		size.Keys = int(q.Limit)
		size.Bytes = int(min(int64(size.Bytes), q.Limit*int64(largest)))
		size.Sorted = min(size.Sorted, 2*(size.Keys+sortSlack+1))
	}
}
