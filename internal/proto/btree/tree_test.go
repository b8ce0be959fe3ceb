// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// numberedLeaf returns a leaf that begins with a number as its key, and counts as some entries.
func numberedLeaf(key uint32, count int) *leaf {
	return &leaf{buf: binary.BigEndian.AppendUint32([]byte{4}, key), ends: make([]uint32, count)}
}

// A tree against a slice, while it grows to three levels and shrinks to nothing. Its views never change.
func TestTree(t *testing.T) {
	const most = 3 * fanout * fanout / 2
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 1, 2), 20) {
		r := rand.New(rand.NewPCG(seed, 2))
		var got, view tree
		var want, viewed []*leaf
		var snapshots uint64
		highest := 0
		for step := 0; step < 2*most || len(want) > 0; step++ {
			l := numberedLeaf(r.Uint32(), 1+r.IntN(3))
			k, isTaken := slices.BinarySearchFunc(want, l, func(a, b *leaf) int { return slices.Compare(a.buf, b.buf) })
			switch {
			case isTaken: // two leaves never begin with the same key
			case k < len(want) && r.IntN(4) == 0:
				got.setLeaf(k, l, len(l.ends)-len(want[k].ends), snapshots)
				want[k] = l
			case step < 2*most && (len(want) == 0 || r.IntN(8) > 0):
				got.insertLeaf(k, l, snapshots)
				want = slices.Insert(want, k, l)
			default:
				k = r.IntN(len(want))
				got.deleteLeaf(k, snapshots)
				want = slices.Delete(want, k, k+1)
			}
			if step%100 > 0 && len(want) > 0 {
				continue
			}
			if !slices.Equal(slices.Collect(view.allLeaves), viewed) {
				t.Fatalf("seed %d, step %d: VIEW: a view has changed", seed, step)
			}
			if n, plain := view.bytesOutside(&got), plainBytesOutside(viewed, want); n != plain {
				t.Fatalf("seed %d, step %d: VIEW: it has %d bytes of its own, want %d", seed, step, n, plain)
			}
			highest = max(highest, checkTree(t, r, &got, want))
			view = got
			viewed = slices.Clone(want)
			snapshots++
		}
		if highest < 2 || got != (tree{}) {
			t.Errorf("seed %d: the tree had %d levels above the lowest one, and ends as %+v", seed, highest, got)
		}
	}
}

// plainBytesOutside returns the bytes of the leaves that others lacks.
func plainBytesOutside(leaves, others []*leaf) (n int) {
	isShared := map[*leaf]bool{}
	for _, l := range others {
		isShared[l] = true
	}
	for _, l := range leaves {
		if !isShared[l] {
			n += cap(l.buf)
		}
	}
	return n
}

// checkTree compares a tree with a slice, and returns its height.
func checkTree(t *testing.T, r *rand.Rand, got *tree, want []*leaf) int {
	t.Helper()
	height, err := got.checkNodes()
	if err != nil || !slices.Equal(slices.Collect(got.allLeaves), want) {
		t.Fatalf("TREE: it has %d leaves, want %d others: %v", got.width, len(want), err)
	}
	if len(want) == 0 {
		return height
	}
	k := r.IntN(len(want))
	end := k + r.IntN(len(want)-k+1)
	if n := treeOf(want[k:end], nil, 0).count; got.countIn(k, end) != n {
		t.Fatalf("TREE: the leaves from %d to %d have %d entries, want %d", k, end, got.countIn(k, end), n)
	}
	if at, l := got.search(want[k].key(0)); at != k || l != want[k] || got.leaf(k) != l {
		t.Fatalf("TREE: the search for leaf %d finds leaf %d", k, at)
	}
	return height
}
