// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"
	"testing"
	"time"
)

// The log alone gives the same bound as the snapshots of a state that is restored after each update.
func TestReadBound(t *testing.T) {
	const least, second = MinReadLease, time.Second
	s := New(1000)
	var bound ReadBound
	for i, step := range []struct {
		update []byte
		want   ReadBound
	}{
		{AppendRules(nil, 4), ReadBound{}},
		{AppendRaiseReadBound(nil, second), ReadBound{}},
		{AppendRules(nil, 5), ReadBound{least, least, 3}},
		{AppendRaiseReadBound(nil, 2*second), ReadBound{2 * second, 2 * second, 4}},
		{AppendRaiseReadBound(nil, second), ReadBound{2 * second, 2 * second, 4}},
		{AppendRules(nil, 5), ReadBound{2 * second, 2 * second, 4}},
		{AppendLowerReadBound(nil, 0, 4), ReadBound{least, 2 * second, 7}},
		{AppendLowerReadBound(nil, 0, 4), ReadBound{least, 2 * second, 7}},
		{AppendRaiseReadBound(nil, second), ReadBound{second, 2 * second, 9}},
		{AppendBegin(nil, 5001), ReadBound{second, 2 * second, 9}},
		{AppendLowerReadBound(nil, second, 9), ReadBound{second, second, 11}},
		{AppendRaiseReadBound(nil, 2*second)[:12], ReadBound{second, second, 11}},
		{appendNumbers(nil, verbReadBound, math.MaxUint64, 0), ReadBound{MaxReadLease, MaxReadLease, 13}},
	} {
		s.Apply(step.update)
		if ConcernsReadBound(step.update) {
			bound = bound.After(step.update, Position(i+1))
		}
		stored := ReadBoundOf(s.Snapshot())
		if bound != step.want || stored != step.want {
			t.Fatalf("DATA-10: update %d: the log has %v, and the snapshot %v, want %v", i+1, bound, stored, step.want)
		}
		var err error
		s, err = Restore(s.Snapshot(), nil)
		if err != nil {
			t.Fatal(err)
		}
	}
}
