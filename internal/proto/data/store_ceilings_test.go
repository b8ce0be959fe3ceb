// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

func TestCeilingsFollowTheRules(t *testing.T) {
	testlong.Test(t, "large data")
	put := func(sizes ...int) func(*session) update.Outcome {
		return func(c *session) update.Outcome {
			var ops []Op
			for i, size := range sizes {
				ops = append(ops, putOp(fmt.Sprint(i), size))
			}
			return c.storeOps(ops...).Answer.Outcome
		}
	}
	ranges := func(n int) func(*session) update.Outcome {
		return func(c *session) update.Outcome {
			inner := &Txn{Else: slices.Repeat([]Op{{Kind: OpRange}}, n-1)}
			return c.storeOps(Op{Kind: OpTxn, Txn: inner}).Answer.Outcome
		}
	}
	imported := func(size int) func(*session) update.Outcome {
		return func(c *session) update.Outcome {
			keys := []StoredKey{{KeyValue: KeyValue{Key: []byte("k"), Value: make([]byte, size)}}}
			return c.storeUpdate(&StoreUpdate{Do: StoreImport, Import: &Import{Keys: keys}}).Answer.Outcome
		}
	}
	staged := func(sizes ...int) func(*session) update.Outcome {
		return func(c *session) update.Outcome {
			var entries []ExactEntry
			for i, size := range sizes {
				entries = append(entries,
					exactEntry(update.Map, update.StoreMap, fmt.Sprint(i), string(make([]byte, size))))
			}
			return c.stage(entries...)
		}
	}
	for i, row := range []struct {
		apply                func(*session) update.Outcome
		byRules3, fromRules4 update.Outcome
	}{
		{put(MaxStoreValue), update.Done, update.Done},
		{put(MaxStoreValue + 1), update.Invalid, update.Done},
		{put(update.MaxSmallValue, update.MaxSmallValue), update.Invalid, update.Done},
		{put(MaxLargeValue), update.Invalid, update.Done},
		{put(MaxLargeValue + 1), update.Invalid, update.Invalid},
		{put(MaxLargeValue, update.MaxSmallValue), update.Invalid, update.Invalid},
		{ranges(MaxTxnItems), update.Done, update.Done},
		{ranges(MaxTxnItems + 1), update.Done, update.Invalid},
		{imported(MaxStoreValue + 1), update.Invalid, update.Done},
		{imported(MaxLargeValue), update.Invalid, update.Done},
		{imported(MaxLargeValue + 1), update.Invalid, update.Invalid},
		{staged(MaxStoreValue + 1), update.Invalid, update.Done},
		{staged(update.MaxSmallValue, update.MaxSmallValue), update.Invalid, update.Done},
		{staged(MaxLargeValue), update.Invalid, update.Done},
		{staged(MaxLargeValue + 1), update.Invalid, update.Invalid},
	} {
		for rules, want := range map[uint64]update.Outcome{3: row.byRules3, 4: row.fromRules4} {
			c := withStore(DefaultBytes)
			c.s.Apply(update.AppendRules(nil, rules))
			got := row.apply(c)
			_, err := Restore(c.s.Snapshot(), nil)
			if got != want || err != nil {
				t.Errorf("CEILING: row %d with rules %d: %v, want %v; restored: %v", i, rules, got, want, err)
			}
		}
	}
}

// The check of a lease allocates for each granted key that it visits. So the allocations count its work.
func TestRightsOfManyPutsAreLinear(t *testing.T) {
	const keys, lease = 200, 7
	c := withUsers(t)
	c.storeAs(update.Root, StoreUpdate{Do: StoreGrant, Lease: lease, TTL: update.MaxTTL})
	var txn Txn
	for i := range keys {
		op := putOp(fmt.Sprint("k", i), 1)
		op.Lease = lease
		txn.Then = append(txn.Then, op)
		err := c.changeAuth(AuthChange{Do: AuthGrantKeys, Role: "r0", Grant: Grant{Keys: op.Keys, Write: true}})
		if err != nil {
			t.Fatal(err)
		}
	}
	c.storeAs(update.Root, StoreUpdate{Do: StoreTxn, Txn: txn})
	st := c.s.Store()
	allocations := testing.AllocsPerRun(1, func() {
		err := st.CheckTxn(st.Auth().RightsOf(update.Caller{User: "ann"}), &txn)
		if err != nil {
			t.Error(err)
		}
	})
	if allocations > 10*keys {
		t.Errorf("QUADRATIC: %v allocations for %d puts", allocations, keys)
	}
}

// A count after a write must not undo all later writes of the transaction.
func TestCountsBetweenManyPuts(t *testing.T) {
	c := withStore(DefaultBytes)
	var txn Txn
	for i := range MaxTxnOps / 2 {
		put := putOp(fmt.Sprintf("k%05d/a", i), 1)
		folder := Keys{Key: fmt.Appendf(nil, "k%05d/", i), End: fmt.Appendf(nil, "k%05d0", i)}
		txn.Then = append(txn.Then, put, Op{Kind: OpRange, Keys: folder, Query: Query{CountOnly: true}})
	}
	out := c.storeUpdate(&StoreUpdate{Do: StoreTxn, Txn: txn}).Result
	out = c.s.StoreView().Answer(&txn, out)
	if out.Err != nil {
		t.Fatal("QUADRATIC: ", out.Err)
	}
	for i := 1; i < len(out.Results); i += 2 {
		if out.Results[i].Count != 1 {
			t.Fatalf("operation %d counts %d keys", i, out.Results[i].Count)
		}
	}
}
