// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math/rand/v2"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// An author is the operation that has written an entry.
type author struct {
	client update.Registration
	number uint64
}

// TestChainedSwaps compares chained swaps with a model that knows no versions, but only the author of each entry. The
// state passes snapshots, and the raise from rules 6.
func TestChainedSwaps(t *testing.T) {
	for seed := range testseed.Of(t, 5, 20) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := newWithRules(6)
		clients := []*session{enter(s, 1), enter(s, 2)}
		authors := map[string]author{}
		chained := 0
		for step := range 3000 {
			if step == 500 {
				s.Apply(update.AppendRules(nil, 7))
			}
			c, key := clients[r.IntN(4)/3], []string{"a", "b"}[r.IntN(4)/3]
			c.Confirmed = max(c.Confirmed, c.Number-min(c.Number, r.Uint64N(8)))
			o := c.next("m")
			named := o.Number - min(o.Number, r.Uint64N(4)) // also this operation, and zero
			var encoded []byte
			want, writes := update.Done, true
			switch r.IntN(10) {
			case 0, 1:
				encoded = o.AppendPut(nil, key, nil)
			case 2:
				encoded, writes = o.AppendDelete(nil, key), false
				delete(authors, key)
			case 3:
				encoded, want = o.AppendCancel(nil), update.Canceled
			case 4:
				encoded, want = o.AppendSwap(nil, key, update.Chained|named, nil), update.Conflict
			default:
				encoded = o.AppendChainedSwap(nil, key, named, nil)
				if step >= 500 && named > o.Confirmed && authors[key] == (author{o.Client, named}) {
					chained++
				} else {
					want = update.Conflict
				}
			}
			if got := s.Apply(encoded).Answer.Outcome; got != want {
				t.Fatalf("CHAIN: seed %d, step %d: %v, want %v", seed, step, got, want)
			}
			if writes && want == update.Done {
				authors[key] = author{o.Client, o.Number}
			}
			if r.IntN(20) == 0 {
				var err error
				if s, err = Restore(s.Snapshot(), nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		if chained < 20 {
			t.Errorf("seed %d: only %d chained swaps have taken effect", seed, chained)
		}
	}
}
