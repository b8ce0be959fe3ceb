// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"
	"testing"
	"time"

	"evensong/internal/proto/update"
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
		{update.AppendRules(nil, 4), ReadBound{}},
		{update.AppendRaiseReadBound(nil, second), ReadBound{}},
		{update.AppendRules(nil, 5), ReadBound{least, least, 3}},
		{update.AppendRaiseReadBound(nil, 2*second), ReadBound{2 * second, 2 * second, 4}},
		{update.AppendRaiseReadBound(nil, second), ReadBound{2 * second, 2 * second, 4}},
		{update.AppendRules(nil, 5), ReadBound{2 * second, 2 * second, 4}},
		{update.AppendLowerReadBound(nil, 0, 4), ReadBound{least, 2 * second, 7}},
		{update.AppendLowerReadBound(nil, 0, 4), ReadBound{least, 2 * second, 7}},
		{update.AppendRaiseReadBound(nil, second), ReadBound{second, 2 * second, 9}},
		{update.AppendBegin(nil, 5001), ReadBound{second, 2 * second, 9}},
		{update.AppendLowerReadBound(nil, second, 9), ReadBound{second, second, 11}},
		{update.AppendRaiseReadBound(nil, 2*second)[:12], ReadBound{second, second, 11}},
		{update.AppendNumbers(nil, update.VerbReadBound, math.MaxUint64, 0), ReadBound{MaxReadLease, MaxReadLease, 13}},
	} {
		s.Apply(step.update)
		if ConcernsReadBound(step.update) {
			bound = bound.After(step.update, update.Position(i+1))
		}
		stored := ReadBoundOf(s.Snapshot())
		if bound != step.want || stored != step.want {
			t.Fatalf("DATA-10: update %d: the log has %v, and the snapshot %v, want %v", i+1, bound, stored, step.want)
		}
		s = restored(t, s)
	}
}
