// SPDX-License-Identifier: Apache-2.0

package data

import "bytes"

// An iterator is at an entry, or behind the last one. It is valid until the entries change.
type iterator struct {
	table *entries
	k, i  int
}

// seek returns an iterator at the first entry whose key is not lower.
func (e *entries) seek(key []byte) iterator {
	p := e.find(key)
	it := iterator{e, p.k, p.i - 1}
	if it.isValid() {
		it.next()
	}
	return it
}

func (it *iterator) isValid() bool { return it.k < len(it.table.leaves) }
func (it *iterator) leaf() *leaf   { return it.table.leaves[it.k] }
func (it *iterator) key() []byte   { return it.leaf().key(it.i) }
func (it *iterator) entry() entry  { return it.leaf().entry(it.i) }

func (it *iterator) next() {
	it.i++
	if it.i == len(it.leaf().ends) {
		it.k, it.i = it.k+1, 0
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

// between counts the entries from a key up to another one, by their leaves. An empty end is no end.
func (e *entries) between(from, end []byte) int {
	p, q := e.find(from), e.end()
	if len(end) > 0 {
		q = e.find(end)
	}
	if p.k > q.k {
		return 0
	}
	sum := func(leaves []*leaf) (n int) {
		for _, l := range leaves {
			n += len(l.ends)
		}
		return n
	}
	if q.k-p.k > len(e.leaves)/2 {
		return e.count - sum(e.leaves[:p.k]) - sum(e.leaves[q.k:]) + q.i - p.i
	}
	return max(sum(e.leaves[p.k:q.k])+q.i-p.i, 0)
}

// countUpTo counts entries as the method between does, but stops at most. So it visits few leaves.
func (e *entries) countUpTo(from, end []byte, most int) int {
	p := e.find(from)
	q := e.end()
	if len(end) > 0 {
		q = e.find(end)
	}
	if p.k > q.k {
		return 0
	}
	n := q.i - p.i
	for k := p.k; k < q.k && n < most; k++ {
		n += len(e.leaves[k].ends)
	}
	return min(max(n, 0), most)
}

// estimate approximates the number of entries between two keys. It does not visit the leaves between them.
func (e *entries) estimate(from, end []byte) int {
	p := e.find(from)
	q := e.find(end)
	if p.k >= q.k {
		return max(q.i-p.i, 0)
	}
	return len(e.leaves[p.k].ends) - p.i + (q.k-p.k-1)*(e.count/len(e.leaves)) + q.i
}
