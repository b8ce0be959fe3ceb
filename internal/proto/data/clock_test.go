// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"math"
	"testing"
	"time"

	"evensong/internal/proto/update"
)

// No tick ends a lease that has begun while the tick was under way, however long its step is.
func TestStride(t *testing.T) {
	c := enter(begun(1000, 4), 1)
	c.transact(nil, expiring("m", "long", time.Hour))
	c.s.Apply(Tick{Daemon: 1, Step: 600, Commit: 100}.Append(nil))
	c.s = restored(t, c.s)
	from := c.transact(nil, expiring("m", "short", time.Millisecond)).Begun
	c.s.Apply(Tick{Daemon: 1, Seen: 600, Step: math.MaxUint64, Commit: math.MaxUint64}.Append(nil))
	want := Clock{Now: 1650, Leases: true, Due: 1651, Commit: 10_000, Lag: 30_750}
	if c.s.Clock() != want || from != want.Now {
		t.Errorf("the clock is %+v, want %+v; the lease counts from %d", c.s.Clock(), want, from)
	}
	c.transact(nil, update.DeleteSpace())
	if c.s.Clock().Commit != 0 {
		t.Errorf("without leases, the clock keeps the time of old commits: %+v", c.s.Clock())
	}
}

// Older rules take a tick of rules 4 for no update, as the released daemons do.
func TestTimedTickNeedsRules4(t *testing.T) {
	c := enter(begun(1000, 3), 1)
	c.transact(nil, expiring("m", "k", time.Hour))
	other := restored(t, c.s)
	other.Apply([]byte{0})
	c.s.Apply(Tick{Daemon: 1, Step: 500}.Append(nil))
	if !bytes.Equal(snapshotOf(c.s), snapshotOf(other)) {
		t.Errorf("the tick has moved the clock to %+v", c.s.Clock())
	}
}
