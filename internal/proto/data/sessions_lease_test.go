// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

func TestLease(t *testing.T) {
	const second = time.Second
	s := New(1000)
	for i, step := range []struct {
		update []byte
		want   SessionLease
	}{
		{update.AppendSessionLease(nil, 9*second), SessionLease{3 * second, 3 * second, 0}}, // rules 1
		{update.AppendSettle(nil, 0), SessionLease{3 * second, 3 * second, 0}},
		{update.AppendRules(nil, 2), SessionLease{3 * second, 3 * second, 0}},
		{update.AppendSessionLease(nil, 9*second), SessionLease{9 * second, 9 * second, 4}},
		{update.AppendSessionLease(nil, 5*second), SessionLease{5 * second, 9 * second, 5}},
		{update.AppendSessionLease(nil, 5*second), SessionLease{5 * second, 9 * second, 5}},
		{update.AppendSessionLease(nil, second), SessionLease{3 * second, 9 * second, 7}},
		{update.AppendSettle(nil, 5), SessionLease{3 * second, 9 * second, 7}}, // too late
		{update.AppendSettle(nil, 7), SessionLease{3 * second, 3 * second, 7}},
		{update.AppendNumbers(nil, update.VerbSessionLease, math.MaxUint64),
			SessionLease{update.MaxLease, update.MaxLease, 10}},
	} {
		s.Apply(step.update)
		if got := s.SessionLease(); got != step.want {
			t.Errorf("update %d: %+v, want %+v", i+1, got, step.want)
		}
		if got := restored(t, s).SessionLease(); got != step.want {
			t.Errorf("update %d: the snapshot has %+v, want %+v", i+1, got, step.want)
		}
	}
}
