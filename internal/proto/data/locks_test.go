// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/proto/update"
)

// The counts follow each way in which an entry of a lock begins and ends, and a snapshot restores them.
func TestLocks(t *testing.T) {
	s := New(1000)
	a, b, c := enter(s, 1), enter(s, 2), enter(s, 3)
	for i, step := range []struct {
		do   func()
		want Locks
	}{
		{func() { a.transact(nil, putEphemeral("lead:x", "a"), putEphemeral("locks", "a")) }, Locks{}},
		{func() { a.transact(nil, putEphemeral("lock:x", "a"), putEphemeral("lock:y", "a")) }, Locks{2, 0}},
		{func() { b.transact(nil, putEphemeral("lock:x", "b")) }, Locks{2, 1}},
		{func() {
			c.transact(nil, putEphemeral("lock:x", "c"), putEphemeral("lock:z", "c"), putEphemeral("lock:z", "c"))
		}, Locks{2, 1}}, // it fails
		{func() { c.transact(nil, putEphemeral("lock:x", "c")) }, Locks{2, 2}},
		{func() { c.Space = "other"; c.transact(nil, putEphemeral("lock:x", "c")) }, Locks{3, 2}},
		{func() { s.Apply(b.next("lock:x").AppendDelete(nil, "b")) }, Locks{3, 1}},
		{func() { s.Apply(update.AppendLeave(nil, a.Client)) }, Locks{2, 0}},
		{func() { s.Apply(update.AppendBegin(nil, 2000)) }, Locks{}},
	} {
		step.do()
		again := checkedCopy(t, s)
		if s.Locks() != step.want || again.Locks() != step.want {
			t.Errorf("step %d: %+v, restored %+v, want %+v", i, s.Locks(), again.Locks(), step.want)
		}
	}
}
