// SPDX-License-Identifier: Apache-2.0

package data

import (
	"math"
	"testing"
	"time"
)

func TestLease(t *testing.T) {
	const second = time.Second
	s := New(1000)
	for i, step := range []struct {
		update []byte
		want   Lease
	}{
		{AppendLease(nil, 9*second), Lease{3 * second, 3 * second, 0}}, // rules 1
		{AppendSettle(nil, 0), Lease{3 * second, 3 * second, 0}},
		{AppendRules(nil, 2), Lease{3 * second, 3 * second, 0}},
		{AppendLease(nil, 9*second), Lease{9 * second, 9 * second, 4}},
		{AppendLease(nil, 5*second), Lease{5 * second, 9 * second, 5}},
		{AppendLease(nil, 5*second), Lease{5 * second, 9 * second, 5}},
		{AppendLease(nil, second), Lease{3 * second, 9 * second, 7}},
		{AppendSettle(nil, 5), Lease{3 * second, 9 * second, 7}}, // too late
		{AppendSettle(nil, 7), Lease{3 * second, 3 * second, 7}},
		{appendNumbers(nil, verbLease, math.MaxUint64), Lease{MaxLease, MaxLease, 10}},
	} {
		s.Apply(step.update)
		if got := s.Lease(); got != step.want {
			t.Errorf("update %d: %+v, want %+v", i+1, got, step.want)
		}
		again, err := Restore(s.Snapshot())
		if err != nil {
			t.Fatal(err)
		}
		if got := again.Lease(); got != step.want {
			t.Errorf("update %d: the snapshot has %+v, want %+v", i+1, got, step.want)
		}
	}
}
