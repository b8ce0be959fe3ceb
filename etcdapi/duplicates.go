// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"slices"

	"evensong/internal/proto/data"
)

// etcd refuses a transaction that can write a key twice. It takes the operations of a list in this order: deletes,
// nested transactions, puts. A put must not follow a write of its key, unless that is in the other branch of a
// transaction. A delete without an end does not count.

// writesTwice reports whether etcd refuses a transaction for a duplicate key. It needs n log n steps for each level of
// nesting.
func writesTwice(t *data.Txn) bool {
	var w writeCounts
	w.collect(t)
	if len(w.keys) == 0 {
		return false
	}
	slices.SortFunc(w.keys, bytes.Compare)
	w.keys = slices.CompactFunc(w.keys, bytes.Equal)
	w.tree = make([]int32, len(w.keys)+1)
	w.addTxn(t)
	return w.hasDuplicate
}

// writeCounts counts the earlier writes of each key that a transaction puts.
type writeCounts struct {
	keys         [][]byte // sorted
	tree         []int32  // a Fenwick tree of the differences between the counts of neighbors
	writes       []keySpan
	hasDuplicate bool
}

// A keySpan is the range [first, end) of indexes in writeCounts.keys.
type keySpan struct{ first, end int }

// collect adds the keys of all puts.
func (w *writeCounts) collect(t *data.Txn) {
	for _, ops := range [][]data.Op{t.Then, t.Else} {
		for i := range ops {
			if ops[i].Kind == data.OpPut {
				w.keys = append(w.keys, ops[i].Key)
			}
			if ops[i].Kind == data.OpTxn {
				w.collect(ops[i].Txn)
			}
		}
	}
}

// addTxn adds the writes of both branches. The writes of Then do not count against Else.
func (w *writeCounts) addTxn(t *data.Txn) {
	before := len(w.writes)
	w.addList(t.Then)
	if len(t.Else) == 0 {
		return
	}
	then := w.writes[before:]
	for _, s := range then {
		w.change(s, -1)
	}
	w.addList(t.Else)
	for _, s := range then {
		w.change(s, 1)
	}
}

func (w *writeCounts) addList(ops []data.Op) {
	for _, kind := range []data.OpKind{data.OpDelete, data.OpTxn, data.OpPut} {
		for i := range ops {
			op := &ops[i]
			switch {
			case op.Kind != kind:
			case kind == data.OpTxn:
				w.addTxn(op.Txn)
			case string(op.End) != "\x00":
				w.addWrite(op)
			}
		}
	}
}

func (w *writeCounts) addWrite(op *data.Op) {
	var s keySpan
	var isFound bool
	s.first, isFound = slices.BinarySearchFunc(w.keys, op.Key, bytes.Compare)
	if len(op.End) > 0 {
		s.end, _ = slices.BinarySearchFunc(w.keys, op.End, bytes.Compare)
	} else if isFound {
		s.end = s.first + 1
	}
	if s.first >= s.end {
		return
	}
	if op.Kind == data.OpPut && w.count(s.first) > 0 {
		w.hasDuplicate = true
	}
	w.change(s, 1)
	w.writes = append(w.writes, s)
}

// change adds n to the count of each key in a span.
func (w *writeCounts) change(s keySpan, n int32) {
	for i := s.first + 1; i < len(w.tree); i += i & -i {
		w.tree[i] += n
	}
	for i := s.end + 1; i < len(w.tree); i += i & -i {
		w.tree[i] -= n
	}
}

// count returns the count of the key with an index.
func (w *writeCounts) count(index int) (n int32) {
	for i := index + 1; i > 0; i -= i & -i {
		n += w.tree[i]
	}
	return n
}
