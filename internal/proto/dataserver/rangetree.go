// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"
	"slices"
)

// keyRange is the keys from one up to another, without the latter. An empty end is no end.
type keyRange struct{ from, end string }

// endsAfter reports whether a key is below the end of a range.
func endsAfter(end string, key []byte) bool { return end == "" || string(key) < end }

// rangeID identifies a value of a rangeTree. The number tells values with the same range apart.
type rangeID struct {
	keyRange
	number uint64
}

func (a rangeID) compare(b rangeID) int {
	return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.end, b.end), cmp.Compare(a.number, b.number))
}

// A rangeTree finds the ranges that contain a key, without looking at most of the others. It is an interval tree in
// the form of a treap. The zero value is empty.
type rangeTree[V any] struct {
	root  *rangeNode[V]
	draws uint64 // state of the generator of priorities
}

type rangeNode[V any] struct {
	id          rangeID
	value       V
	priority    uint64 // at least that of both children
	lastEnd     string // the highest end in this subtree
	left, right *rangeNode[V]
}

// find returns the value with an ID; nil: there is none.
func (t *rangeTree[V]) find(id rangeID) *V {
	for n := t.root; n != nil; {
		switch c := id.compare(n.id); {
		case c < 0:
			n = n.left
		case c > 0:
			n = n.right
		default:
			return &n.value
		}
	}
	return nil
}

// add adds a zero value with an ID that is not there, and returns it.
func (t *rangeTree[V]) add(id rangeID) *V {
	t.draws = t.draws*6364136223846793005 + 1442695040888963407 // Knuth's MMIX generator
	n := &rangeNode[V]{id: id, priority: t.draws, lastEnd: id.end}
	lower, higher := t.root.split(id)
	t.root = lower.join(n).join(higher)
	return &n.value
}

// remove removes the value with an ID, if it is there.
func (t *rangeTree[V]) remove(id rangeID) {
	lower, higher := t.root.split(id)
	t.root = lower.join(higher)
}

// sole returns the only value if its range has all keys, and otherwise nil.
func (t *rangeTree[V]) sole() *V {
	if n := t.root; n != nil && n.left == nil && n.right == nil && n.id.from == "" && n.id.end == "" {
		return &n.value
	}
	return nil
}

// containing appends the values whose ranges contain a key, in the order of their IDs.
func (t *rangeTree[V]) containing(list []*V, key []byte) []*V { return t.root.containing(list, key) }

func (n *rangeNode[V]) containing(list []*V, key []byte) []*V {
	for ; n != nil && endsAfter(n.lastEnd, key); n = n.right {
		list = n.left.containing(list, key)
		if string(key) < n.id.from {
			break
		}
		if endsAfter(n.id.end, key) {
			list = append(list, &n.value)
		}
	}
	return list
}

// touching appends the values of a subtree whose ranges contain any of some sorted keys, in the order of their IDs.
func (n *rangeNode[V]) touching(list []*V, keys [][]byte) []*V {
	for ; n != nil && len(keys) > 0; n = n.right {
		if n.lastEnd != "" {
			keys = keys[:keysBelow(keys, n.lastEnd)]
		}
		list = n.left.touching(list, keys)
		keys = keys[keysBelow(keys, n.id.from):]
		if len(keys) > 0 && endsAfter(n.id.end, keys[0]) {
			list = append(list, &n.value)
		}
	}
	return list
}

// keysBelow counts the sorted keys that are below a bound.
func keysBelow(keys [][]byte, bound string) int {
	n, _ := slices.BinarySearchFunc(keys, bound, func(key []byte, bound string) int {
		if string(key) < bound {
			return -1
		}
		return 1
	})
	return n
}

// all appends the values of a subtree, in the order of their IDs.
func (n *rangeNode[V]) all(list []*V) []*V {
	for ; n != nil; n = n.right {
		list = append(n.left.all(list), &n.value)
	}
	return list
}

// split divides a subtree into the nodes below an ID and those above it. It drops the node with that ID.
func (n *rangeNode[V]) split(id rangeID) (lower, higher *rangeNode[V]) {
	if n == nil {
		return nil, nil
	}
	switch c := id.compare(n.id); {
	case c < 0:
		lower, n.left = n.left.split(id)
		return lower, n.update()
	case c > 0:
		n.right, higher = n.right.split(id)
		return n.update(), higher
	}
	return n.left, n.right
}

// join joins a subtree with one that has only higher IDs.
func (n *rangeNode[V]) join(higher *rangeNode[V]) *rangeNode[V] {
	switch {
	case n == nil || higher == nil:
		return cmp.Or(n, higher)
	case n.priority >= higher.priority:
		n.right = n.right.join(higher)
		return n.update()
	}
	higher.left = n.join(higher.left)
	return higher.update()
}

// update computes lastEnd after a child has changed.
func (n *rangeNode[V]) update() *rangeNode[V] {
	n.lastEnd = n.id.end
	for _, child := range []*rangeNode[V]{n.left, n.right} {
		if child != nil && n.lastEnd != "" && (child.lastEnd == "" || child.lastEnd > n.lastEnd) {
			n.lastEnd = child.lastEnd
		}
	}
	return n
}
