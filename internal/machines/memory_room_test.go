// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/testing/testlong"
)

// bulk is a state machine whose snapshot has a size, from its first operation on. Its operations are bytes, too.
type bulk struct {
	size, next int
	refuses    *atomic.Bool // Snapshot fails
}

func (b *bulk) Apply(Moment, []byte) int { b.size = b.next; return 0 }

func (b *bulk) Snapshot(w io.Writer) error {
	if b.refuses.Load() {
		return errors.New("not now")
	}
	_, err := w.Write(make([]byte, b.size))
	return err
}

func (b *bulk) Restore(r io.Reader) error {
	n, err := io.Copy(io.Discard, r)
	b.size = int(n)
	return err
}

// openBulk returns a function that performs an operation of 512 KiB.
func openBulk(t *testing.T, s *space, size int, refuses *atomic.Bool) func() error {
	t.Helper()
	o := mustOpen(t, s, "bulk", func() *bulk { return &bulk{next: size, refuses: refuses} })
	operation := make([]byte, 384<<10) // base64 adds a third
	return func() error {
		_, err := o.Do(t.Context(), operation)
		return err
	}
}

// shortMaxLog lets the log end at 3 MiB.
func (c *cluster) shortMaxLog() *cluster {
	c.limits.MaxLog = 3 << 20
	return c
}

// A state that is larger than the longest log goes on, also if operations come faster than its snapshots.
func TestLargeMachine(t *testing.T) {
	testlong.Test(t, "large data")
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1).shortMaxLog()
		c.SetDelay(time.Millisecond)
		do := openBulk(t, c.open(), 4<<20, new(atomic.Bool))
		for i := range 20 {
			err := do()
			if err != nil {
				t.Fatalf("FULL: operation %d: %v", i, err)
			}
		}
	})
}

// A log that is full because snapshots have failed takes operations again when they work.
func TestFullLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refuses atomic.Bool
		do := openBulk(t, newCluster(t, 1).shortMaxLog().open(), 100, &refuses)
		refuses.Store(true)
		err := do()
		for i := 0; err == nil && i < 10; i++ {
			err = do()
		}
		if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "not now") {
			t.Fatal(err)
		}
		refuses.Store(false)
		time.Sleep(machines.SnapshotPause)
		err = do()
		if err != nil {
			t.Errorf("FULL: %v", err)
		}
	})
}

// A snapshot without room leaves no pieces behind.
func TestSnapshotWithoutRoom(t *testing.T) {
	testlong.Test(t, "large data")
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.SetLimit(6 << 20)
		do := openBulk(t, c.open(), 8<<20, new(atomic.Bool))
		for i := range 8 {
			err := do()
			if size := c.Size(); err != nil || size > (i+1)<<19+10000 {
				t.Fatalf("FULL: operation %d: %v; the space has %d bytes", i, err, size)
			}
		}
	})
}

// A young log grows to YoungLog before a snapshot, and an idle one is still replaced after snapshotPeriod.
func TestSnapshotsFollowTime(t *testing.T) {
	testlong.Test(t, "a long simulation")
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.limits = machines.DefaultLimits()
		o := mustOpen(t, c.open(), "tally", zero[counts[string]])
		write := func(bytes int, pause time.Duration) (snapshots, longest int) {
			for base := o.Usage().Base; bytes > 0; bytes -= minLog / 4 {
				perform(t, o, strings.Repeat("x", minLog/4))
				time.Sleep(pause)
				u := o.Usage()
				if u.Base != base {
					snapshots++
				}
				base, longest = u.Base, max(longest, u.Log)
			}
			return snapshots, longest
		}
		if n, longest := write(30<<20, time.Millisecond); n != 2 || longest > c.limits.YoungLog {
			t.Errorf("YOUNG: a busy machine writes %d snapshots, and its log reaches %d bytes", n, longest)
		}
		c.Cut(0) // neither a new copy of the log nor an outage cancels the snapshot
		c.Change(func() { c.Daemons[0].Alone = true })
		time.Sleep(2 * machines.SnapshotPeriod)
		c.Change(func() { c.Daemons[0].Alone = false })
		time.Sleep(2 * machines.BudgetInterval)
		if u := o.Usage(); u.Log > 1<<10 { // a report of results may follow the snapshot
			t.Errorf("YOUNG: an idle machine keeps %+v", u)
		}
		if n, longest := write(4<<20, machines.SnapshotPeriod); n != 4 || longest > minLog {
			t.Errorf("YOUNG: a slow machine writes %d snapshots, and its log reaches %d bytes", n, longest)
		}
	})
}
