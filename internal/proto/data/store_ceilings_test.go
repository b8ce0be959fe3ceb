// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"testing"
)

func TestCeilingsFollowTheRules(t *testing.T) {
	put := func(sizes ...int) func(*session) Outcome {
		return func(c *session) Outcome {
			var ops []Op
			for i, size := range sizes {
				ops = append(ops, putOp(fmt.Sprint(i), size))
			}
			return c.storeOps(ops...).Answer.Outcome
		}
	}
	ranges := func(n int) func(*session) Outcome {
		return func(c *session) Outcome {
			inner := &Txn{Else: slices.Repeat([]Op{{Kind: OpRange}}, n-1)}
			return c.storeOps(Op{Kind: OpTxn, Txn: inner}).Answer.Outcome
		}
	}
	imported := func(size int) func(*session) Outcome {
		return func(c *session) Outcome {
			keys := []StoredKey{{KeyValue: KeyValue{Key: []byte("k"), Value: make([]byte, size)}}}
			return c.storeUpdate(&StoreUpdate{Do: StoreImport, Import: &Import{Keys: keys}}).Answer.Outcome
		}
	}
	staged := func(sizes ...int) func(*session) Outcome {
		return func(c *session) Outcome {
			var entries []ExactEntry
			for i, size := range sizes {
				entries = append(entries, exactEntry(Map, StoreMap, fmt.Sprint(i), string(make([]byte, size))))
			}
			return c.stage(entries...)
		}
	}
	for i, row := range []struct {
		apply                func(*session) Outcome
		byRules3, fromRules4 Outcome
	}{
		{put(MaxStoreValue), Done, Done},
		{put(MaxStoreValue + 1), Invalid, Done},
		{put(MaxValue, MaxValue), Invalid, Done},
		{put(MaxLargeValue), Invalid, Done},
		{put(MaxLargeValue + 1), Invalid, Invalid},
		{put(MaxLargeValue, MaxValue), Invalid, Invalid},
		{ranges(MaxTxnItems), Done, Done},
		{ranges(MaxTxnItems + 1), Done, Invalid},
		{imported(MaxStoreValue + 1), Invalid, Done},
		{imported(MaxLargeValue), Invalid, Done},
		{imported(MaxLargeValue + 1), Invalid, Invalid},
		{staged(MaxStoreValue + 1), Invalid, Done},
		{staged(MaxValue, MaxValue), Invalid, Done},
		{staged(MaxLargeValue), Invalid, Done},
		{staged(MaxLargeValue + 1), Invalid, Invalid},
	} {
		for rules, want := range map[uint64]Outcome{3: row.byRules3, 4: row.fromRules4} {
			c := withStore(DefaultBytes)
			c.s.Apply(AppendRules(nil, rules))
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
	c.storeAs(Root, StoreUpdate{Do: StoreGrant, Lease: lease, TTL: MaxTTL})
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
	c.storeAs(Root, StoreUpdate{Do: StoreTxn, Txn: txn})
	st := c.s.Store()
	allocations := testing.AllocsPerRun(1, func() {
		err := st.CheckTxn(st.Auth().RightsOf(Caller{User: "ann"}), &txn)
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
