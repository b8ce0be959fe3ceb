// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"errors"
	"slices"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// Every request about keys is a Txn. All daemons decide its conditions, check it, and make its writes. They note the
// moment of each operation. Only the caller's daemon reads keys for the answer, afterwards, from the history.

// Errors of a Result. The request has changed nothing.
var (
	ErrCompacted   = errors.New("the revision is compacted")
	ErrFuture      = errors.New("the revision is in the future")
	ErrNoKey       = errors.New("the key does not exist")
	ErrNoLease     = errors.New("the lease does not exist")
	ErrLeaseExists = errors.New("the lease exists already")
	ErrFull        = errors.New("the data has reached DataLimit")
	ErrTooMuch     = errors.New("the transaction reads too many keys; use fewer or smaller ranges")
)

// fewItems bounds the comparisons and operations of a short transaction.
const fewItems = 8

// A Txn makes the operations of Then if all comparisons hold, and otherwise those of Else.
type Txn struct {
	If         []Compare
	Then, Else []Op
}

// A Compare holds if a field of each key has a relation to that field of With. Without keys it compares zeros, and
// fails for values.
type Compare struct {
	Keys
	Field                Field
	Less, Equal, Greater bool
	With                 KeyValue
}

// OpKind is the kind of an Op.
type OpKind uint8

// The kinds.
const (
	OpRange OpKind = iota + 1
	OpPut
	OpDelete
	OpTxn
)

// An Op is an operation of a Txn.
type Op struct {
	Kind OpKind
	Keys
	Value                []byte // put
	Lease                int64  // put; zero: none
	KeepValue, KeepLease bool   // put: the key must exist
	Previous             bool   // put, delete: the result has the keys as they were
	Query                Query  // range
	Txn                  *Txn
}

// A Result is the result of a request to the store, or of an operation in a Txn.
type Result struct {
	Err       error // only of a whole request
	Revision  int64 // of the store after it
	Succeeded bool  // Txn: the comparisons hold
	Results   []Result
	KVs       []KeyValue // of a range, or the previous ones; for more than fewKeys in a view, see All
	Count     int64      // keys in the range, or deleted keys
	More      bool       // the limit has cut KVs
	Lease     int64      // the ID of a granted lease
	Denied    []int64    // the leases of a renewal that the caller may not renew
	Needed    int        // with ErrFull: the bytes that the write would have added

	at      Moment   // of its first change
	listing *listing // not nil: it stands for KVs
}

// Branch returns the operations for a result of the comparisons.
func (t *Txn) Branch(succeeded bool) []Op {
	if succeeded {
		return t.Then
	}
	return t.Else
}

// has reports whether any operation of any branch passes a test.
func (t *Txn) has(test func(*Op) bool) bool {
	for _, ops := range [][]Op{t.Then, t.Else} {
		for i := range ops {
			if op := &ops[i]; test(op) || op.Kind == OpTxn && op.Txn.has(test) {
				return true
			}
		}
	}
	return false
}

// Writes reports whether any branch has a put or a delete.
func (t *Txn) Writes() bool {
	return t.has(func(op *Op) bool { return op.Kind == OpPut || op.Kind == OpDelete })
}

// HasWritten reports whether the branches that a result has chosen have a put or a delete.
func (t *Txn) HasWritten(out *Result) (writes bool) {
	_ = walk(t, out, func(op *Op, _ *Result) error {
		writes = writes || op.Kind == OpPut || op.Kind == OpDelete
		return nil
	})
	return writes
}

// IsConditional reports whether the transaction has a comparison, at any depth.
func (t *Txn) IsConditional() bool {
	return len(t.If) > 0 || t.has(func(op *Op) bool { return op.Kind == OpTxn && len(op.Txn.If) > 0 })
}

// IsShort reports whether the transaction is about a few single keys, so that it takes little time in any store.
// It puts no large value either.
func (t *Txn) IsShort() bool {
	return len(t.If)+len(t.Then)+len(t.Else) <= fewItems &&
		!slices.ContainsFunc(t.If, func(c Compare) bool { return len(c.End) > 0 }) &&
		!t.has(func(op *Op) bool { return len(op.End) > 0 || op.Kind == OpTxn || len(op.Value) > MaxStoreValue })
}

// Answer completes a result with the keys that it shows. Call it directly after the update of t, or on a view of that
// time. If t does not write, pass a nil result, and Answer carries t out. It returns nil if that needs a view.
func (st *Store) Answer(t *Txn, out *Result) *Result {
	r := reader{Store: st, left: ShortWork}
	if st.isView {
		r.left = st.mostWork()
	}
	if out == nil {
		out = &Result{Revision: st.revision}
		r.decide(t, out)
		out.Err = walk(t, out, func(op *Op, o *Result) error {
			o.at, o.Revision = st.now(), st.revision
			return st.checkRevision(op)
		})
	}
	if out.Err == nil {
		_ = walk(t, out, r.fill) // it does not fail
	}
	switch {
	case r.left >= 0:
		return out
	case st.isView:
		return &Result{Err: ErrTooMuch}
	}
	return nil
}

// fill reads the keys that the result of an operation shows.
func (r *reader) fill(op *Op, out *Result) error {
	if op.Kind == OpRange {
		r.list(op.Keys, &op.Query, out.at, out)
	} else if op.Previous {
		var before Result
		r.list(op.Keys, &Query{}, out.at, &before)
		out.KVs = before.KVs
		out.listing = before.listing
	}
	return nil
}

// decide evaluates the comparisons of a transaction, and of the transactions in its chosen branch.
func (r *reader) decide(t *Txn, out *Result) {
	out.Succeeded = !slices.ContainsFunc(t.If, func(c Compare) bool { return !r.holds(&c) })
	ops := t.Branch(out.Succeeded)
	out.Results = make([]Result, len(ops))
	for i := range ops {
		if ops[i].Kind == OpTxn {
			r.decide(ops[i].Txn, &out.Results[i])
		}
	}
}

func (r *reader) holds(c *Compare) bool {
	test := func(kv *KeyValue) bool {
		order := c.Field.compare(kv, &c.With)
		return order < 0 && c.Less || order == 0 && c.Equal || order > 0 && c.Greater
	}
	found := false
	all := r.scan(c.Keys, r.now(), func(kv KeyValue, _ btree.Ref) bool {
		found = true
		return test(&kv)
	})
	return all && (found || c.Field != FieldValue && test(&KeyValue{}))
}

// walk visits the chosen operations in their order, without the transactions around them. It stops at an error.
func walk(t *Txn, out *Result, visit func(*Op, *Result) error) (err error) {
	ops := t.Branch(out.Succeeded)
	for i := 0; i < len(ops) && err == nil; i++ {
		if ops[i].Kind == OpTxn {
			err = walk(ops[i].Txn, &out.Results[i], visit)
		} else {
			err = visit(&ops[i], &out.Results[i])
		}
	}
	return err
}

func (st *Store) checkRevision(op *Op) error {
	switch revision := op.Query.Revision; {
	case revision > st.revision:
		return ErrFuture
	case revision != 0 && revision < st.compacted:
		return ErrCompacted
	}
	return nil
}

// transactStore applies a transaction. It checks everything before the first write, so it needs no undo.
func (s *State) transactStore(t *Txn, out *Result) error {
	st := s.store
	r := reader{Store: st, left: st.mostWork()}
	r.decide(t, out)
	if r.left < 0 {
		return ErrTooMuch
	}
	growth := 0
	err := walk(t, out, func(op *Op, _ *Result) error {
		if op.Kind != OpPut {
			return st.checkRevision(op)
		}
		_, old, e := s.entryFor(op)
		switch {
		case op.Lease != 0 && st.keys.space.lease(btree.LeaseID(op.Lease)) == (lease{}):
			return ErrNoLease
		case old.Version != 0:
			growth -= st.keys.sizeOf(&old)
		case op.KeepValue || op.KeepLease:
			return ErrNoKey
		}
		growth += st.keys.sizeOf(&e)
		return nil
	})
	if err != nil {
		return err
	}
	if growth > 0 && growth > s.Room() {
		out.Needed = growth
		return ErrFull
	}
	return walk(t, out, func(op *Op, o *Result) error {
		o.at = st.now()
		s.writeStore(op)
		o.Revision = st.pending()
		if op.Kind == OpDelete {
			o.Count = int64(st.changes - o.at.Index)
		}
		return nil
	})
}

// pending returns the revision that the store has if the present update ends here.
func (st *Store) pending() int64 { return st.revision + int64(min(st.changes, 1)) }

// entryFor returns the place of a put, the entry there, and the new entry.
func (s *State) entryFor(op *Op) (p btree.Place, old, e btree.Entry) {
	table := &s.store.keys.entries
	p = table.Locate(op.Key)
	old, e = table.Get(p), btree.Entry{Key: op.Key, Value: op.Value, Version: s.at, Lease: btree.LeaseID(op.Lease)}
	if op.KeepValue {
		e.Value = old.Value
	}
	if op.KeepLease {
		e.Lease = old.Lease
	}
	return p, old, e
}

// writeStore makes a put or a delete.
func (s *State) writeStore(op *Op) {
	o := s.store.keys
	switch op.Kind {
	case OpPut:
		p, old, e := s.entryFor(op)
		if op.KeepValue {
			e.Value = bytes.Clone(e.Value) // the put changes its leaf
		}
		if e.Value == nil {
			e.Value = []byte{} // in a Change, nil means deleted
		}
		s.put(o, p, &old, &e)
	case OpDelete:
		from, end := op.Bounds()
		r := &Range{Space: update.StoreSpace, Object: update.StoreMap, From: string(from), End: string(end)}
		isListed := o.entries.Between(from, end)*listedCost <= s.listedLimit
		s.cutRange(o, r, isListed, false)
		if !isListed {
			s.unlisted = &Range{Space: update.StoreSpace, Object: update.StoreMap}
		}
	case OpRange, OpTxn:
	}
}
