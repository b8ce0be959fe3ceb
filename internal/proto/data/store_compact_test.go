// SPDX-License-Identifier: Apache-2.0

package data

import (
	"errors"
	"fmt"
	"testing"

	"evensong/internal/proto/update"
)

// trim sends empty updates until no compacted history is left, and returns their number.
func (c *session) trim() (updates int) {
	for ; c.s.Store().Untrimmed() != 0; updates++ {
		c.storeUpdate(&StoreUpdate{Do: StoreRenew})
	}
	return updates
}

// An operator deletes all keys of a full store, which then compacts itself, and compacts at the present revision.
func TestCompactionOfFullStore(t *testing.T) {
	const limit, size = 400 << 10, 1 << 10
	for rules := uint64(2); rules <= 3; rules++ {
		c := withStore(limit)
		c.s.Apply(update.AppendRules(nil, rules))
		st := c.s.Store()
		for i := 0; c.storeOps(putOp(fmt.Sprint(i), size)).Result.Err == nil; {
			i++
		}
		c.storeOps(Op{Kind: OpDelete, Keys: AllKeys})
		compact := &StoreUpdate{Do: StoreCompact, Revision: st.Revision()}
		a := c.storeUpdate(compact)
		if a.Result.Err != nil || (a.Answer.Outcome == update.Done) != (rules == 3) { // the outcome is part of the state
			t.Errorf("rules %d: the compaction ends with %v, %v", rules, a.Answer.Outcome, a.Result.Err)
		}
		before := readStore(c.s)
		updates := c.trim()
		isSmall := st.HistoryBytes() < limit/10
		isTooFast := isSmall && updates < limit/compactedStep/2
		if isSmall != (rules == 3) || readStore(c.s) != before || isTooFast {
			t.Errorf("rules %d: %d bytes are left after %d updates, or reads differ", rules, st.HistoryBytes(), updates)
		}
		again := c.storeUpdate(compact).Result.Err
		if rules == 3 && !errors.Is(again, ErrCompacted) {
			t.Errorf("the same compaction again ends with %v", again)
		}
	}
}

func TestCompactionStripsItsRevision(t *testing.T) {
	c := withStore(DefaultBytes)
	c.s.Apply(update.AppendRules(nil, 3))
	st := c.s.Store()
	c.storeOps(putOp("k", 3*compactedStep), putOp("l", 3*compactedStep))
	c.storeOps(putOp("k", 1), putOp("k", 2), putOp("l", 3))
	c.storeUpdate(&StoreUpdate{Do: StoreCompact, Revision: st.Revision()})
	want := readStore(c.s)
	for st.Untrimmed() != 0 {
		c.storeOps()
		c.s = restored(t, c.s)
		st = c.s.Store()
	}
	got := readStore(c.s)
	if got != want || st.HistoryBytes() > 300 {
		t.Errorf("STORE: with %d bytes of history:\n%s\nwant\n%s", st.HistoryBytes(), got, want)
	}
}
