// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestWindow: a sender stops at a full window, and continues when the window has room for a batch.
func TestWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w := NewWindow(8, 3)
		var sent, slowest atomic.Uint64
		go func() {
			if err := w.Send(ctx, slowest.Load, func(n uint64) error { sent.Store(n); return nil }); err != nil {
				t.Error(err)
			}
		}()
		for _, row := range []struct{ arrived, want uint64 }{{0, 8}, {2, 8}, {3, 11}, {5, 11}, {11, 19}} {
			slowest.Store(row.arrived)
			w.Arrived(row.arrived)
			synctest.Wait()
			if got := sent.Load(); got != row.want {
				t.Errorf("%d arrived: %d sent, want %d", row.arrived, got, row.want)
			}
		}
	})
}

// TestSchedule sends late messages at once, and counts them from the time when they were due.
func TestSchedule(t *testing.T) {
	const interval = time.Millisecond
	first := time.Now().Add(-10 * interval)
	var dues []time.Time
	end := errors.New("end")
	err := Schedule(func(time.Time) bool { return false }, first, 1000, func(due time.Time) error {
		if time.Now().Before(due) {
			t.Errorf("called at %v, before it was due at %v", time.Now(), due)
		}
		if dues = append(dues, due); len(dues) == 15 {
			return end
		}
		return nil
	})
	if err != end || !dues[14].Equal(first.Add(14*interval)) {
		t.Errorf("%v, last due at %v, first %v", err, dues[len(dues)-1], first)
	}
	if err := Schedule(func(time.Time) bool { return true }, first, 1000, nil); err != nil {
		t.Error(err)
	}
}
