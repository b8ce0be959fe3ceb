// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"bytes"
	"slices"
)

// fanout bounds the leaves or children of a node. The first change after a view copies one node of each level.
const fanout = 64

// A tree is a list of leaves: a B-tree with counts, in which a leaf is found by its index or by a key. All leaves have
// the same depth, and no node is empty.
//
// A copy of the struct is a view. It shares all nodes and leaves, and does not change if later changes of the original
// have a higher number of snapshots.
type tree struct {
	*node     // nil: it has no leaves
	width int // all leaves below the node
	count int // their entries
}

// A node has either leaves or children.
type node struct {
	leaves    []*leaf // at the lowest level; each has at least one entry
	children  []tree  // above it
	snapshots uint64  // the number of snapshots when the node was made
	hints     *hints  // only of the root; nil: updates have found no key yet, or there are few
}

// treeOf returns a tree whose root takes over leaves or children. The other list must be empty.
func treeOf(leaves []*leaf, children []tree, snapshots uint64) tree {
	t := tree{node: &node{leaves: leaves, children: children, snapshots: snapshots}, width: len(leaves)}
	for _, l := range leaves {
		t.count += len(l.ends)
	}
	for j := range children {
		t.width += children[j].width
		t.count += children[j].count
	}
	return t
}

// degree returns the number of leaves or children in the node itself.
func (n *node) degree() int { return len(n.leaves) + len(n.children) }

// child returns the index of the child with leaf k, and the index of the leaf in it. The last child takes k == width.
func (t *tree) child(k int) (j, within int) {
	last := len(t.children) - 1
	if rest := t.width - t.children[last].width; k >= rest { // most logs and histories change here
		return last, k - rest
	}
	for k >= t.children[j].width {
		k -= t.children[j].width
		j++
	}
	return j, k
}

// run returns leaf k, and those that follow it in its node. It is empty at the end of the tree.
func (t *tree) run(k int) []*leaf {
	if k == t.width {
		return nil
	}
	for t.children != nil {
		var j int
		j, k = t.child(k)
		t = &t.children[j]
	}
	return t.leaves[k:]
}

func (t *tree) leaf(k int) *leaf { return t.run(k)[0] }

// FirstKey returns the lowest key; nil: there is none.
func (t *tree) FirstKey() []byte {
	if t.node == nil {
		return nil
	}
	for t.children != nil {
		t = &t.children[0]
	}
	return t.leaves[0].key(0)
}

// search returns the last leaf whose first key is not higher than a key, or else the first leaf. The tree must have
// one.
func (t *tree) search(key []byte) (k int, l *leaf) {
	for t.children != nil {
		j := t.searchNode(key)
		for i := range j {
			k += t.children[i].width
		}
		t = &t.children[j]
	}
	j := t.searchNode(key)
	return k + j, t.leaves[j]
}

// searchNode is search among the leaves or children of one node.
func (t *tree) searchNode(key []byte) int {
	j := 1
	end := t.degree()
	for j < end {
		half := int(uint(j+end) / 2)
		var first []byte
		if t.children == nil {
			first = t.leaves[half].key(0)
		} else {
			first = t.children[half].FirstKey()
		}
		if bytes.Compare(first, key) <= 0 {
			j = half + 1
		} else {
			end = half
		}
	}
	return j - 1
}

// countIn counts the entries of the leaves from k up to end. Both may lie outside the tree.
func (t *tree) countIn(k, end int) (n int) {
	k = max(k, 0)
	end = min(end, t.width)
	switch {
	case k >= end:
		return 0
	case end-k == t.width:
		return t.count
	case t.children == nil:
		for _, l := range t.leaves[k:end] {
			n += len(l.ends)
		}
		return n
	}
	j, within := t.child(k)
	for left := end - k; left > 0; j++ {
		c := &t.children[j]
		n += c.countIn(within, within+left)
		left -= c.width - within
		within = 0
	}
	return n
}

// allLeaves yields the leaves in their order. It does not trust the counts, so it also works after a panic.
func (t *tree) allLeaves(yield func(*leaf) bool) {
	if t.node != nil {
		t.walk(yield)
	}
}

func (t *tree) walk(yield func(*leaf) bool) bool {
	for _, l := range t.leaves {
		if !yield(l) {
			return false
		}
	}
	for j := range t.children {
		if !t.children[j].walk(yield) {
			return false
		}
	}
	return true
}

// bytesOutside returns the bytes of the leaves that another tree lacks. It skips shared nodes, so for a view its cost
// grows only with the number of changes.
func (t *tree) bytesOutside(other *tree) (n int) {
	if t.node == nil || other.hasNode(t) {
		return 0
	}
	for _, l := range t.leaves {
		if !other.hasLeaf(l) {
			n += cap(l.buf) + len(Ref{leaf: l}.Tail())
		}
	}
	for j := range t.children {
		n += t.children[j].bytesOutside(other)
	}
	return n
}

// hasNode reports whether the root of part is a node of t.
func (t *tree) hasNode(part *tree) bool {
	key := part.FirstKey()
	for t.node != nil && t.node != part.node && t.children != nil {
		t = &t.children[t.searchNode(key)]
	}
	return t.node == part.node
}

func (t *tree) hasLeaf(l *leaf) bool {
	if t.node == nil {
		return false
	}
	_, found := t.search(l.key(0))
	return found == l
}

// own copies the root if a view may have it.
func (t *tree) own(snapshots uint64) {
	if t.snapshots != snapshots {
		t.node = &node{slices.Clone(t.leaves), slices.Clone(t.children), snapshots, t.hints}
	}
}

// setLeaf replaces leaf k by l, which may be the same leaf. more is the change in its number of entries.
func (t *tree) setLeaf(k int, l *leaf, more int, snapshots uint64) {
	t.own(snapshots)
	t.count += more
	if t.children == nil {
		t.leaves[k] = l
		return
	}
	j, within := t.child(k)
	t.children[j].setLeaf(within, l, more, snapshots)
}

// insertLeaf inserts a leaf before leaf k.
func (t *tree) insertLeaf(k int, l *leaf, snapshots uint64) {
	if t.node == nil {
		t.node = &node{snapshots: snapshots}
	}
	t.insertBelow(k, l, snapshots)
	if t.degree() > fanout {
		*t = treeOf(nil, t.halves(), snapshots)
	}
}

// insertBelow is insertLeaf, but may leave the node itself too large.
func (t *tree) insertBelow(k int, l *leaf, snapshots uint64) {
	t.own(snapshots)
	if t.children == nil {
		t.leaves = slices.Insert(t.leaves, k, l)
	} else {
		j, within := t.child(k)
		c := &t.children[j]
		c.insertBelow(within, l, snapshots)
		if c.degree() > fanout {
			t.children = slices.Replace(t.children, j, j+1, c.halves()...)
		}
	}
	t.width++
	t.count += len(l.ends)
}

// halves returns two nodes in place of t.
func (t *tree) halves() []tree {
	half := t.degree() / 2
	if t.children == nil {
		return []tree{
			treeOf(slices.Clone(t.leaves[:half]), nil, t.snapshots),
			treeOf(slices.Clone(t.leaves[half:]), nil, t.snapshots),
		}
	}
	return []tree{
		treeOf(nil, slices.Clone(t.children[:half]), t.snapshots),
		treeOf(nil, slices.Clone(t.children[half:]), t.snapshots),
	}
}

// deleteLeaf removes leaf k.
func (t *tree) deleteLeaf(k int, snapshots uint64) {
	t.deleteBelow(k, snapshots)
	for len(t.children) == 1 {
		*t = t.children[0]
	}
	if t.width == 0 {
		t.node = nil
	}
}

// deleteBelow is deleteLeaf, but may leave the node itself with one child, or none. It returns the number of
// removed entries.
func (t *tree) deleteBelow(k int, snapshots uint64) (count int) {
	t.own(snapshots)
	if t.children == nil {
		count = len(t.leaves[k].ends)
		t.leaves = slices.Delete(t.leaves, k, k+1)
	} else {
		j, within := t.child(k)
		count = t.children[j].deleteBelow(within, snapshots)
		t.shrink(j)
	}
	t.width--
	t.count -= count
	return count
}

// shrink removes child j if it is empty, and joins it to a neighbor if both are small.
func (t *tree) shrink(j int) {
	if t.children[j].width == 0 {
		t.children = slices.Delete(t.children, j, j+1)
		return
	}
	for i := max(j-1, 0); i <= j && i+1 < len(t.children); i++ {
		a := &t.children[i]
		b := &t.children[i+1]
		if a.degree()+b.degree() <= fanout/2 {
			both := treeOf(slices.Concat(a.leaves, b.leaves), slices.Concat(a.children, b.children), t.snapshots)
			t.children = slices.Replace(t.children, i, i+2, both)
			return
		}
	}
}
