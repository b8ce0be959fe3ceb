// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/proto/data"
)

// writesTwice agrees with the plain quadratic search below.
func TestDuplicates(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	refused := 0
	const runs = 20_000
	for i := range runs {
		txn := randomTxn(r, 3)
		_, ok := writesOf(txn)
		if writesTwice(txn) == ok {
			t.Fatalf("DUPLICATE: transaction %d is valid: %t, but the port finds the opposite", i, ok)
		}
		if !ok {
			refused++
		}
	}
	if refused < runs/10 || refused > runs/10*9 {
		t.Errorf("%d of %d transactions have a duplicate", refused, runs)
	}
}

func randomTxn(r *rand.Rand, depth int) *data.Txn {
	key := func() []byte { return []byte{byte(r.IntN(20))} }
	list := func() (ops []data.Op) {
		for range r.IntN(4) {
			op := data.Op{Kind: data.OpPut, Keys: data.Keys{Key: key()}}
			switch n := r.IntN(8); {
			case n < 3 && depth > 0:
				op = data.Op{Kind: data.OpTxn, Txn: randomTxn(r, depth-1)}
			case n == 3:
				op.Kind = data.OpDelete
				op.End = key()[:r.IntN(2)]
			case n == 4:
				op.Kind = data.OpRange
			}
			ops = append(ops, op)
		}
		return ops
	}
	return &data.Txn{Then: list(), Else: list()}
}

// writes are the keys that operations may put, and the ranges that they may delete.
type writes struct {
	puts    []string
	deletes []data.Keys
}

// writesOf returns the writes of both branches; ok is false if one branch writes a key twice.
func writesOf(t *data.Txn) (w writes, ok bool) {
	w, ok = writesOfList(t.Then)
	other, otherOK := writesOfList(t.Else)
	w.puts = slices.Compact(slices.Sorted(slices.Values(append(w.puts, other.puts...))))
	w.deletes = append(w.deletes, other.deletes...)
	return w, ok && otherOK
}

// writesOfList is writesOf for one branch. Like etcd, it permits a delete without an end. It also permits a delete in a
// nested transaction after a put in an earlier one.
func writesOfList(ops []data.Op) (w writes, ok bool) {
	ok = true
	put := func(key string) {
		deletes := func(k data.Keys) bool { return string(k.End) != "\x00" && k.Contains([]byte(key)) }
		ok = ok && !slices.Contains(w.puts, key) && !slices.ContainsFunc(w.deletes, deletes)
		w.puts = append(w.puts, key)
	}
	for _, kind := range []data.OpKind{data.OpDelete, data.OpTxn, data.OpPut} {
		for i := 0; i < len(ops) && ok; i++ {
			switch op := &ops[i]; {
			case op.Kind != kind:
			case kind == data.OpDelete:
				w.deletes = append(w.deletes, op.Keys)
			case kind == data.OpPut:
				put(string(op.Key))
			default:
				var nested writes
				nested, ok = writesOf(op.Txn)
				for _, key := range nested.puts {
					put(key)
				}
				w.deletes = append(w.deletes, nested.deletes...)
			}
		}
	}
	return w, ok
}
