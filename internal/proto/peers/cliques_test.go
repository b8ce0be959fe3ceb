// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"math/rand/v2"
	"slices"
	"testing"

	"evensong/internal/testing/testseed"
)

// All releases must compute the same cliques. Each candidate, in ring order, joins the first clique that fits.
func TestCliquesAreFirstFit(t *testing.T) {
	for seed := range testseed.Of(t, 300, 10_000) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		m := &Table{Order: rnd.Perm(1 + rnd.IntN(80))}
		gaps := 2 << rnd.IntN(8)
		most := func() (c Set) {
			for _, s := range m.Order {
				if rnd.IntN(gaps) > 0 {
					c.Add(s)
				}
			}
			return c
		}
		for range m.Order {
			m.Rows = append(m.Rows, &Row{Heard: most()})
		}
		cand := most()
		mutual := m.Mutual(cand)
		var want []Set
		for _, s := range m.Order {
			if !cand.Has(s) {
				continue
			}
			i := slices.IndexFunc(want, func(c Set) bool { return c.SubsetOf(mutual[s]) })
			if i < 0 {
				i = len(want)
				want = append(want, Set{})
			}
			want[i].Add(s)
		}
		got := slices.Collect(m.cliques(cand))
		if !slices.Equal(got, want) {
			t.Fatalf("the cliques are %x, want %x", got, want)
		}
	}
}
