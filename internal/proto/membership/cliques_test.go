// SPDX-License-Identifier: Apache-2.0

package membership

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
		m := &Machine{table: table{order: rnd.Perm(1 + rnd.IntN(80))}}
		gaps := 2 << rnd.IntN(8)
		most := func() (c set) {
			for _, s := range m.order {
				if rnd.IntN(gaps) > 0 {
					c.add(s)
				}
			}
			return c
		}
		for range m.order {
			m.rows = append(m.rows, &row{heard: most()})
		}
		cand := most()
		mutual := m.mutual(cand)
		var want []set
		for _, s := range m.order {
			if !cand.has(s) {
				continue
			}
			i := slices.IndexFunc(want, func(c set) bool { return c.subsetOf(mutual[s]) })
			if i < 0 {
				i = len(want)
				want = append(want, set{})
			}
			want[i].add(s)
		}
		got := slices.Collect(m.cliques(cand))
		if !slices.Equal(got, want) {
			t.Fatalf("the cliques are %x, want %x", got, want)
		}
	}
}
