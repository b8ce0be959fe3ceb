// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"bytes"
	"fmt"
)

// Check returns an error if the table is damaged. It reads all entries, so it is for tests.
func (e *Table) Check() error {
	var last []byte
	count := 0
	for l := range e.allLeaves {
		if l == nil || !l.isSound() {
			return fmt.Errorf("the leaf after the key %q is damaged", last)
		}
		for i := range l.ends {
			if bytes.Compare(last, l.key(i)) >= 0 {
				return fmt.Errorf("the key %q follows %q", l.key(i), last)
			}
			last = l.key(i)
			count++
		}
	}
	if count != e.count {
		return fmt.Errorf("it has %d entries, but counts %d", count, e.count)
	}
	_, err := e.checkNodes()
	return err
}

// checkNodes checks the counts, degrees and depths in a tree, and returns its height.
func (t *tree) checkNodes() (height int, err error) {
	if *t == (tree{}) {
		return 0, nil
	}
	want := treeOf(t.leaves, t.children, 0)
	if t.width != want.width || t.count != want.count || t.degree() > fanout {
		return 0, fmt.Errorf("a node of degree %d counts %d leaves and %d entries, but has %d and %d",
			t.degree(), t.width, t.count, want.width, want.count)
	}
	for j := range t.children {
		below, err := t.children[j].checkNodes()
		if err != nil {
			return 0, err
		}
		if t.children[j].width == 0 || (j > 0 && below+1 != height) {
			return 0, fmt.Errorf("child %d of a node is empty, or has another height", j)
		}
		height = below + 1
	}
	return height, nil
}
