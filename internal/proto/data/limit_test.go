// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"testing"

	"evensong/internal/proto/update"
)

// The state knows whose default its limit is. It takes no setting for a default.
func TestLimitInForce(t *testing.T) {
	limits := []Limit{Setting(64 << 30), {MaxDefaultBytes, leastMark}}
	limits = append(limits, Setting(DefaultBytes), Setting(1<<20-3), Setting(5_000_001), Limit{Bytes: 1<<30 - 1})
	for i := range 2000 {
		limits = append(limits, Default(MarkOf(fmt.Sprint("d", i)), int64(i)*300_000))
	}
	for _, l := range limits {
		s := New(1000)
		s.Apply(l.Append(nil))
		got := s.LimitInForce()
		isInRange := l.Voter == 0 || (l.Bytes >= 1<<20 && l.Bytes <= MaxDefaultBytes)
		if got != l || s.limit > l.Bytes || !isInRange {
			t.Fatalf("%+v is %+v, with %d bytes", l, got, s.limit)
		}
	}
}

// The history follows a setting, but not a raised default. Older rules know no such default.
func TestHistoryLimit(t *testing.T) {
	raised := Limit{MaxDefaultBytes, 5}
	for _, r := range []struct {
		rules uint64
		limit Limit
		want  int64
	}{
		{4, raised, 128 << 20},
		{4, Setting(4 << 30), 1 << 30},
		{4, Default(5, 256<<20), 64<<20 - 2},
		{3, raised, 512<<20 - 2},
	} {
		s := New(1)
		s.Apply(update.AppendRules(nil, r.rules))
		s.Apply(r.limit.Append(nil))
		if s.historyLimit() != r.want {
			t.Errorf("LIMIT: rules %d, %+v: the history has %d bytes, want %d",
				r.rules, r.limit, s.historyLimit(), r.want)
		}
	}
}

// Limits and reservations beyond 32 bits count alike on all systems. Run this test with GOARCH=386, too.
func TestSizesBeyond32Bits(t *testing.T) {
	c := withStore(DefaultBytes)
	c.s.Apply(update.AppendRules(nil, Rules))
	c.s.Apply(Setting(8 << 30).Append(nil))
	step := &ExactStep{Do: ExactBegin, ID: 1, Size: 5 << 30, Revision: 2}
	outcome, why := c.s.ExactObstacle(update.StoreSpace, step)
	if outcome != update.Done {
		t.Fatalf("LIMIT: 5 GiB do not fit into 8 GiB: %s", why)
	}
	before := c.s.bytes
	c.s.beginExact(update.StoreSpace, step)
	c.s.Apply(nil)
	s := restored(t, c.s)
	if s.limit != 8<<30 || s.ceiling != 8<<30 || s.bytes != before+5<<30 || s.Room() <= 0 {
		t.Errorf("LIMIT: limit %d, ceiling %d, %d bytes, room for %d", s.limit, s.ceiling, s.bytes, s.Room())
	}
}
