// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"iter"
	"math/bits"
)

// Mutual returns, for each slot in cand, the daemons of cand that it hears and that hear it. The result is valid until
// the next call.
func (t *Table) Mutual(cand Set) *[MaxRows]Set {
	mu := &t.mutualScratch
	for _, s := range t.Order {
		if cand.Has(s) {
			mu[s] = t.Rows[s].Heard.And(cand)
			mu[s].Add(s)
		}
	}
	for _, s := range t.Order {
		if !cand.Has(s) {
			continue
		}
		// Nearly all daemons hear each other, so this visits only the exceptions.
		unheard := cand.Minus(t.Rows[s].Heard)
		unheard.Delete(s)
		for k, w := range unheard {
			for ; w != 0; w &= w - 1 {
				mu[64*k+bits.TrailingZeros64(w)].Delete(s)
			}
		}
	}
	return mu
}

// Extend adds candidates to the clique c, greedily and in ProcID order.
func (t *Table) Extend(c, cand Set) Set {
	cand = cand.Minus(c)
	for _, s := range t.Order {
		if c.Has(s) && !cand.Empty() {
			cand = cand.And(t.Rows[s].Heard)
		}
	}
	for _, s := range t.Order { // all of c hear those that are left in cand
		if cand.Has(s) && c.SubsetOf(t.Rows[s].Heard) {
			c.Add(s)
			cand = cand.And(t.Rows[s].Heard)
		}
	}
	return c
}

// cliques cuts cand into mutual cliques, the preferred ones first. Equal rows and candidates give equal cuts
// everywhere.
func (t *Table) cliques(cand Set) iter.Seq[Set] {
	return func(yield func(Set) bool) {
		var goals []Goal
		for rest := cand; ; {
			c := t.Extend(Set{}, rest)
			if rest == cand && c != cand {
				goals = t.Goals(cand)
			}
			better := t.preferred(goals, rest)
			if !better.Empty() {
				c = better
			}
			if c.Empty() || !yield(c) {
				return
			}
			rest = rest.Minus(c)
		}
	}
}

// Clique returns the clique of cand that has me.
func (t *Table) Clique(cand Set) Set {
	cand.Add(0)
	for c := range t.cliques(cand) {
		if c.Has(0) {
			return c
		}
	}
	panic("peers: not a candidate myself")
}

// IsClique reports whether all of c are mutual.
func (t *Table) IsClique(c Set) bool {
	mu := t.Mutual(c)
	for _, s := range t.Order {
		if c.Has(s) && !c.SubsetOf(mu[s]) {
			return false
		}
	}
	return true
}
