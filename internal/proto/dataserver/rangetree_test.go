// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/testing/testseed"
)

// TestRangeTree compares the tree with a sorted list.
func TestRangeTree(t *testing.T) {
	for seed := range testseed.Of(t, 3, 10) {
		r := rand.New(rand.NewPCG(seed, 1))
		key := func() string { return fmt.Sprint(10 + r.IntN(30))[:r.IntN(3)] }
		var tree rangeTree[rangeID]
		var list []rangeID
		for range 2000 {
			id := rangeID{keyRange{key(), key()}, r.Uint64N(2)}
			i, found := slices.BinarySearchFunc(list, id, rangeID.compare)
			switch {
			case found != (tree.find(id) != nil):
				t.Fatalf("seed %d: find(%v) is wrong", seed, id)
			case found:
				tree.remove(id)
				list = slices.Delete(list, i, i+1)
			default:
				*tree.add(id) = id
				list = slices.Insert(list, i, id)
			}
			k := key()
			want := slices.DeleteFunc(slices.Clone(list), func(x rangeID) bool { return k < x.from || x.end != "" && k >= x.end })
			got := tree.containing(nil, []byte(k))
			same := slices.EqualFunc(got, want, func(a *rangeID, b rangeID) bool { return *a == b })
			if !same || len(tree.root.all(nil)) != len(list) {
				t.Fatalf("seed %d: %d ranges contain %q, want %v", seed, len(got), k, want)
			}
			keys := [][]byte{[]byte(k), []byte(key()), []byte(key())}
			slices.SortFunc(keys, slices.Compare)
			want = slices.DeleteFunc(slices.Clone(list), func(x rangeID) bool {
				return !slices.ContainsFunc(keys, func(k []byte) bool { return x.from <= string(k) && endsAfter(x.end, k) })
			})
			got = tree.root.touching(nil, keys)
			if !slices.EqualFunc(got, want, func(a *rangeID, b rangeID) bool { return *a == b }) {
				t.Fatalf("seed %d: %d ranges touch %q, want %v", seed, len(got), keys, want)
			}
		}
	}
}
