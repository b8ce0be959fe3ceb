// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// The stand-in for a broken entry has an old version. It comes first in line, and does not hold the position back.
func TestStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		r, err := s.openRoster(t.Context(), "lock:l")
		must(t, err, s.latest(t.Context(), r.object))
		for _, changes := range [][]frame.NativeChanged{
			{{Position: 10, Key: []byte("holder")}, {Position: 11, Key: []byte("waiter")}},
			{
				{Position: 12, Key: []byte("holder"), Deleted: true},
				{Position: 10, Key: []byte(update.BrokenPrefix + "a")},
			},
		} {
			b := frame.AppendNativeChange(nil, 1, r.object.id, false, &changes[0])
			b = frame.JoinNativeChange(b, 0, false, &changes[1])
			(&handler{s: s}).Frame(frame.NativeChange, b[frame.NativeHeaderSize:])
		}
		holder, _, _ := r.first()
		if holder.key != update.BrokenPrefix+"a" || s.position != 12 {
			t.Error(holder, s.position)
		}
	})
}

// A holder that gets leases, but no copy of the lock, cannot see a break. It stops before the stand-in ends.
func TestBreakUnseen(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, operator := c.open(), c.openAt("b")
		err := s.Lock(t.Context(), "l", func(ctx context.Context, _ Token) error {
			c.Change(func() { c.Daemons[0].Holds, c.Daemons[1].Down = opens, true })
			synctest.Wait()
			c.Cut(0)
			must(t, Break(t.Context(), operator, "lock:l"))
			time.Sleep(update.MinLease)
			if ctx.Err() == nil {
				t.Error("the holder outlasts the stand-in")
			}
			return nil
		})
		if !errors.Is(err, ErrLost) {
			t.Error(err)
		}
	})
}

// opens is for the Holds of a daemon that begins no copy.
var opens = []frame.NativeType{frame.NativeOpen}
