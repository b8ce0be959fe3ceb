// SPDX-License-Identifier: Apache-2.0

package data

import "bytes"

// An iterator is at an entry, or behind the last one. It is valid until the entries change.
type iterator struct {
	table *entries
	run   []*leaf // leaf k, and some that follow it
	k, i  int
}

// seek returns an iterator at the first entry whose key is not lower.
func (e *entries) seek(key []byte) iterator {
	p := e.find(key)
	it := iterator{table: e, run: e.run(p.k), k: p.k, i: p.i - 1}
	if it.isValid() {
		it.next()
	}
	return it
}

func (it *iterator) isValid() bool { return len(it.run) > 0 }
func (it *iterator) leaf() *leaf   { return it.run[0] }
func (it *iterator) key() []byte   { return it.leaf().key(it.i) }
func (it *iterator) entry() entry  { return it.leaf().entry(it.i) }

func (it *iterator) next() {
	it.i++
	if it.i == len(it.leaf().ends) {
		it.nextLeaf()
	}
}

// nextLeaf moves to the first entry of the next leaf.
func (it *iterator) nextLeaf() {
	it.k++
	it.i = 0
	it.run = it.run[1:]
	if len(it.run) == 0 {
		it.run = it.table.run(it.k)
	}
}

// skipTo moves forward to the first entry whose key is not lower. That is usually near.
func (it *iterator) skipTo(key []byte) {
	for steps := 0; it.isValid() && bytes.Compare(it.key(), key) < 0; steps++ {
		if steps == 2 {
			*it = it.table.seek(key)
			return
		}
		it.next()
	}
}

// from yields the entries from a key on.
func (e *entries) from(key []byte, yield func(entry) bool) {
	it := e.seek(key)
	for it.isValid() && yield(it.entry()) {
		it.next()
	}
}

// between counts the entries from a key up to another one. An empty end is no end.
func (e *entries) between(from, end []byte) int {
	p := e.find(from)
	q := e.end()
	if len(end) > 0 {
		q = e.find(end)
	}
	if p.k > q.k {
		return 0
	}
	return max(e.countIn(p.k, q.k)+q.i-p.i, 0)
}
