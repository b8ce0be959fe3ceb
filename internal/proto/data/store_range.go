// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"slices"

	"evensong/internal/proto/btree"
)

// A read counts its work. A short one runs between two updates. A longer one gives up, and its caller repeats it on a
// view, beside the updates.

const (
	// ShortWork is about 3,000 small keys, or 1 MiB of events.
	ShortWork = 1 << 14
	rowWork   = 4  // of a key that a read visits
	viewWork  = 12 // in addition, of a key that a view returns
	workBytes = 64 // bytes that count as one

	// pageKeys bounds the room that a query with a limit makes for its keys at once.
	pageKeys = 1024
	// A sort with a limit keeps at most twice the sum of its limit and sortSlack.
	sortSlack = 64
)

// Keys are the keys from Key up to End, without End. An empty End stands for Key alone, and one zero byte for no end.
type Keys struct{ Key, End []byte }

func (k Keys) isEndless() bool { return len(k.End) == 1 && k.End[0] == 0 }

// Bounds returns the first key and the end; nil: there is no end.
func (k Keys) Bounds() (from, end []byte) {
	switch {
	case len(k.End) == 0:
		return k.Key, append(slices.Clip(k.Key), 0)
	case k.isEndless():
		return k.Key, nil
	}
	return k.Key, k.End
}

// Contains reports whether a key is one of these.
func (k Keys) Contains(key []byte) bool {
	if len(k.End) == 0 {
		return bytes.Equal(key, k.Key)
	}
	return bytes.Compare(k.Key, key) <= 0 && (k.isEndless() || bytes.Compare(key, k.End) < 0)
}

// A KeyValue is an entry of the store, as etcd's clients see it.
type KeyValue struct {
	Key, Value  []byte
	Create, Mod int64 // revisions of its creation and of its last put
	Version     int64 // counts its puts
	Lease       int64
}

// etcdNumbers returns the revisions as etcd's clients see them.
func etcdNumbers(r btree.Revisions) btree.Revisions {
	if r.Mod == 0 {
		return btree.Revisions{Create: 1, Mod: 1, Puts: 1}
	}
	return r
}

func keyValueOf(e *btree.Entry) KeyValue {
	n := etcdNumbers(e.Revisions)
	return KeyValue{Key: e.Key, Value: e.Value, Create: n.Create, Mod: n.Mod, Version: n.Puts, Lease: int64(e.Lease)}
}

// A Field is a field of a KeyValue.
type Field uint8

// The fields.
const (
	FieldKey Field = iota
	FieldVersion
	FieldCreate
	FieldMod
	FieldValue
	FieldLease
)

func (f Field) compare(a, b *KeyValue) int {
	switch f {
	case FieldKey:
		return bytes.Compare(a.Key, b.Key)
	case FieldVersion:
		return cmp.Compare(a.Version, b.Version)
	case FieldCreate:
		return cmp.Compare(a.Create, b.Create)
	case FieldMod:
		return cmp.Compare(a.Mod, b.Mod)
	case FieldValue:
		return bytes.Compare(a.Value, b.Value)
	case FieldLease:
		return cmp.Compare(a.Lease, b.Lease)
	}
	panic("data: impossible field")
}

// A Query says how to read a range: filter, then sort, then limit. The zero value returns all present keys in order.
type Query struct {
	Revision            int64 // above zero: read the past
	Limit               int64 // above zero: at most so many keys
	SortBy              Field
	Descending          bool
	KeysOnly, CountOnly bool

	// The bounds of the revisions are included. Zero is no bound.
	MinMod, MaxMod, MinCreate, MaxCreate int64
}

func (q *Query) admits(kv *KeyValue) bool {
	within := func(n, least, most int64) bool { return (least == 0 || n >= least) && (most == 0 || n <= most) }
	return within(kv.Mod, q.MinMod, q.MaxMod) && within(kv.Create, q.MinCreate, q.MaxCreate)
}

func (q *Query) isInOrder() bool { return q.SortBy == FieldKey && !q.Descending }

// moment returns the moment that the query reads, if its operation has the moment at.
func (q *Query) moment(at Moment) Moment {
	if q.Revision > 0 {
		at = Moment{Revision: q.Revision + 1}
	}
	return at
}

// reader reads a store with bounded work. Its results never change.
type reader struct {
	*Store
	left     int    // work; the results are incomplete if it is negative
	memory   []byte // for small keys and values
	expected int    // keys of a query; zero: unknown
}

// mostWork bounds the work of any request: eight passes over the store. Only a transaction can need more.
func (st *Store) mostWork() int {
	return ShortWork<<8 + 8*rowWork*(st.keys.entries.Len()+st.byTime.Len())
}

// noEntry tells keep to copy.
var noEntry btree.Ref

// keep returns bytes of the store so that no update changes them. It shares large ones with their entry, if any.
func (r *reader) keep(b []byte, source btree.Ref) []byte {
	if r.isView || len(b) == 0 {
		return b
	}
	r.left -= len(b) / workBytes
	if source != noEntry && len(b) > btree.CopiedBytes {
		source.Pin()
		return b
	}
	if len(b) > cap(r.memory)-len(r.memory) {
		r.memory = make([]byte, 0, max(len(b), 192, min(2*cap(r.memory), 64<<10)))
	}
	n := len(r.memory)
	r.memory = append(r.memory, b...)
	return slices.Clip(r.memory[n:])
}

// get returns a key as it was before the change of a moment; nil: it did not exist.
func (r *reader) get(key []byte, at Moment) *KeyValue {
	i := r.keys.entries.Seek(key)
	var e btree.Entry
	if i.IsValid() && bytes.Equal(i.Key(), key) {
		e = i.Entry()
	}
	if e.Version == 0 || e.Mod >= at.Revision || e.Mod == 0 { // else it has not changed since then
		records := recordsOf(key)
		if past := r.byKey.Seek(at.append(records)); past.IsValid() && bytes.HasPrefix(past.Key(), records) {
			i, e = past, replacedBy(past.Ref())
		}
	}
	r.left -= rowWork
	if e.Version == 0 {
		return nil
	}
	e.Key, e.Value = r.keep(key, noEntry), r.keep(e.Value, i.Ref())
	return new(keyValueOf(&e))
}

// scan yields the keys as they were before the change of a moment, each with the entry of its value. It merges the
// present entries with the history. It reports whether it has reached the end.
func (r *reader) scan(k Keys, at Moment, yield func(KeyValue, btree.Ref) bool) bool {
	present := r.keys.entries.Seek(k.Key)
	past := btree.Iterator{}
	if at.compare(r.now()) < 0 {
		past = r.byKey.Seek(recordsOf(k.Key))
	}
	for ; r.left >= 0; r.left -= rowWork {
		var e btree.Entry
		var source btree.Ref
		var recorded []byte
		if past.IsValid() {
			recorded = keyOf(past.Key())
		}
		key := recorded
		if present.IsValid() && (recorded == nil || bytes.Compare(present.Key(), recorded) <= 0) {
			e, source = present.Entry(), present.Ref()
			key = e.Key
			present.Next()
		}
		if key == nil || !k.Contains(key) {
			return true
		}
		if bytes.Equal(key, recorded) {
			records := recordsOf(key)
			past.SkipTo(at.append(records))
			if past.IsValid() && bytes.HasPrefix(past.Key(), records) {
				e, source = replacedBy(past.Ref()), past.Ref()
				past.SkipTo(append(records, 0xff))
			}
		}
		e.Key = key
		if e.Version != 0 && !yield(keyValueOf(&e), source) {
			return false
		}
	}
	return false
}

// count returns the number of keys before the change of a moment. It counts the present ones by their leaves, and
// undoes the later changes. A scan would make the pages of a long list quadratic.
func (r *reader) count(k Keys, at Moment) int64 {
	n := int64(r.keys.entries.Between(k.Bounds()))
	if r.isScanCheaper(k, at, n) {
		n = 0
		r.scan(k, at, func(KeyValue, btree.Ref) bool {
			n++
			return true
		})
		return n
	}
	r.byTime.From(at.append(nil), func(row btree.Entry) bool {
		if e := effect(row.Value[0]); e == created && k.Contains(row.Value[1:]) {
			n--
		} else if e == deleted && k.Contains(row.Value[1:]) {
			n++
		}
		r.left--
		return r.left >= 0
	})
	return n
}

// isScanCheaper reports whether a range has few keys, compared with the changes from a moment on. Undoing these
// changes for each count would make a long transaction quadratic.
func (r *reader) isScanCheaper(k Keys, at Moment, present int64) bool {
	most := min(r.byTime.Between(at.append(nil), nil)/(2*rowWork), ShortWork)
	if present >= int64(most) {
		return false
	}
	_, isFew := r.fewRecords(k, most)
	return isFew
}

// query fills the result of a range.
func (r *reader) query(k Keys, q *Query, at Moment, out *Result) {
	out.KVs, out.Count, out.More = nil, 0, false
	at = q.moment(at)
	inOrder := q.isInOrder()
	cut := func() {
		if !inOrder {
			slices.SortStableFunc(out.KVs, func(a, b KeyValue) int {
				if q.Descending {
					return q.SortBy.compare(&b, &a)
				}
				return q.SortBy.compare(&a, &b)
			})
		}
		if q.Limit > 0 && int64(len(out.KVs)) > q.Limit {
			out.KVs, out.More = out.KVs[:q.Limit], true
		}
	}
	whole := r.scan(k, at, func(kv KeyValue, source btree.Ref) bool {
		out.Count++
		if q.CountOnly || !q.admits(&kv) {
			return !q.CountOnly || len(k.End) == 0
		}
		if q.KeysOnly && q.SortBy != FieldValue {
			kv.Value = nil
		}
		kv.Key, kv.Value = r.keep(kv.Key, noEntry), r.keep(kv.Value, source)
		if len(out.KVs) == fewKeys {
			out.KVs = slices.Grow(out.KVs, max(r.expected, int(min(q.Limit, pageKeys))+1, fewKeys)-fewKeys)
		}
		out.KVs = append(out.KVs, kv)
		if r.isView {
			r.left -= viewWork
		}
		n := int64(len(out.KVs))
		if q.Limit > 0 && n/2-sortSlack > q.Limit { // so a sort with a limit needs little memory
			cut()
		}
		return !inOrder || q.Limit <= 0 || n <= q.Limit
	})
	if r.left < 0 {
		return
	}
	if !whole {
		out.Count = r.count(k, at)
	}
	cut()
	for i := 0; q.KeysOnly && i < len(out.KVs); i++ {
		out.KVs[i].Value = nil
	}
}
