// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/proto/update"
)

// With rules 4, a full table keeps the mark of the wait for earlier leases. Older rules drop it, as the releases do.
func TestFullTableKeepsLockWait(t *testing.T) {
	for rules := uint64(3); rules <= 4; rules++ {
		s := begun(1000, rules)
		s.Apply(AppendLockWait(nil))
		for id := range uint64(MaxClients + 1) {
			s.Apply(update.AppendRegister(nil, 1+id))
		}
		if isKept := s.LockWait() != 0; isKept != (rules >= 4) || len(s.table.rows) != MaxClients {
			t.Errorf("rules %d: DATA-8: the mark is kept: %v, with %d clients", rules, isKept, len(s.table.rows))
		}
		s.table.answers += MaxAnswers + 1 // as if others had them
		s.Apply(update.AppendRegister(nil, 1))
		if rules >= 4 && s.LockWait() == 0 {
			t.Error("DATA-8: too many answers have evicted the mark")
		}
	}
}
