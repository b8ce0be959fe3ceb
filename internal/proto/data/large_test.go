// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// Rules 5 keep the ceiling of 1 MiB on each path, and rules 6 have 10 MiB.
func TestLargeValues(t *testing.T) {
	testlong.Test(t, "large data")
	write := func(w update.Write) func(*session, []byte) Applied {
		return func(c *session, value []byte) Applied {
			w.Value = value
			return c.transact(nil, w)
		}
	}
	stage := func(kind update.Kind) func(*session, []byte) Applied {
		return func(c *session, value []byte) Applied {
			return Applied{Answer: Answer{Outcome: c.stage(exactEntry(kind, "o", "k", string(value)))}}
		}
	}
	for name, path := range map[string]struct {
		most  int
		apply func(*session, []byte) Applied
	}{
		"put": {update.MaxValue, func(c *session, value []byte) Applied {
			return c.s.Apply(c.next("m").AppendPut(nil, "k", value))
		}},
		"swap": {update.MaxValue, func(c *session, value []byte) Applied {
			return c.s.Apply(c.next("m").AppendSwap(nil, "k", 0, value))
		}},
		"transaction":  {update.MaxValue, write(update.Write{Do: update.WritePut, Kind: update.Map, Object: "m", Key: "k"})},
		"operation":    {update.MaxLogValue, write(appendOf(0))},
		"import":       {update.MaxValue, stage(update.Map)},
		"imported log": {update.MaxLogValue, stage(update.Log)},
	} {
		for rules, most := range map[uint64]int{5: 1 << 20, 6: path.most} {
			for size, want := range map[int]update.Outcome{most: update.Done, most + 1: update.Invalid} {
				c := withRules(rules)
				got := path.apply(c, make([]byte, size)).Answer.Outcome
				_, err := Restore(c.s.Snapshot(), nil)
				if got != want || err != nil {
					t.Errorf("CEILING: %s of %d bytes with rules %d: %v, want %v; restored: %v", name, size, rules, got, want, err)
				}
			}
		}
	}
}

func withRules(rules uint64) *session { return enter(newWithRules(rules), 7) }

func TestLargeTransactionOfSmallValues(t *testing.T) {
	writes := []update.Write{{Key: "a"}, {Key: "b"}}
	for i, w := range writes {
		writes[i] = update.Write{Do: update.WritePut, Kind: update.Map, Object: "m", Key: w.Key, Value: make([]byte, 600<<10)}
	}
	withRules(5).wantTransact(t, update.Invalid, "", writes...)
	withRules(6).wantTransact(t, update.Done, "", writes...)
}

// An operation and its stand-in share a number, so only the first of them applies.
func TestStandIn(t *testing.T) {
	c := withRules(6)
	first := c.next("m").AppendPut(nil, "a", make([]byte, 2<<20))
	second := c.next("m").AppendPut(nil, "b", make([]byte, 2<<20))
	for i, step := range []struct {
		encoded []byte
		want    update.Outcome
	}{
		{update.StandIn(first, update.ExceedsLimit), update.Invalid},
		{first, update.Invalid},
		{second, update.Done},
		{update.StandIn(second, update.ExceedsMemory), update.Done},
	} {
		if got := c.s.Apply(step.encoded).Answer.Outcome; got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}
