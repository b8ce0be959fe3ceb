// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"testing"
)

// The state knows whose default its limit is. It takes no setting for a default.
func TestLimitInForce(t *testing.T) {
	limits := []Limit{Setting(DefaultBytes), Setting(1<<20 - 3), Setting(5_000_001), {Bytes: 1<<30 - 1}}
	for i := range 2000 {
		limits = append(limits, Default(MarkOf(fmt.Sprint("d", i)), i*300_000))
	}
	for _, l := range limits {
		s := New(1000)
		s.Apply(l.Append(nil))
		got := s.LimitInForce()
		if got != l || s.limit > l.Bytes || l.Voter != 0 && (l.Bytes < 1<<20 || l.Bytes > DefaultBytes) {
			t.Fatalf("%+v is %+v, with %d bytes", l, got, s.limit)
		}
	}
}
