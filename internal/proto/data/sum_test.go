// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"slices"
	"testing"
)

// A sum detects damage in every place, because each entry has its turn. Equal states have equal sums, with any history.
func TestSum(t *testing.T) {
	s := New(1000)
	for i := range 4 {
		c := enter(s, uint64(1+i))
		c.Space = fmt.Sprint("s", i)
		for k := range 10000 {
			c.Confirmed = c.Number
			s.Apply(c.next(fmt.Sprint("m", k%3)).AppendPut(nil, fmt.Sprint(k), []byte("the value of a key")))
		}
	}
	b := s.Snapshot()
	restored := func() *State {
		r, err := Restore(b, nil)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	parts := map[cursor]bool{}
	differ := func(a, b *State) bool {
		for range 8 * SumEvery {
			a.Skip()
			b.Skip()
			parts[a.unsummed] = true
			if a.Sum() != b.Sum() {
				return true
			}
		}
		return false
	}
	for name, damage := range map[string]func(o *object){
		"a value": func(o *object) {
			pieces := slices.Collect(o.entries.Pieces)
			b := pieces[len(pieces)/2]
			b[len(b)-1]++
		},
		"a lost key": func(o *object) { o.entries.Remove(o.entries.Find([]byte("0")), 0) },
	} {
		for _, space := range []string{"s0", "s3"} {
			good, bad := restored(), restored()
			if damage(bad.named(space, "m0")); !differ(good, bad) {
				t.Errorf("%s in %s: the sums are equal", name, space)
			}
		}
	}
	if differ(s, restored()) {
		t.Error("the sums of equal states differ")
	}
	if len(parts) < 4 {
		t.Errorf("the entries came in %d parts", len(parts))
	}
}
