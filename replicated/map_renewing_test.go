// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// An update waits for a copy that is resuming, so that Peek shows its result. It does not wait for a suspended one.
func TestUpdateAwaitsResumingCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c := newCluster(t, 1)
		s := c.open()
		m := openInts(t, s, "m")
		c.Check(m.Put(ctx, "k", 1))
		deleteAll := func() <-chan error {
			done := make(chan error, 1)
			go func() { done <- second(s.DeleteAll(ctx)) }()
			synctest.Wait()
			return done
		}

		c.SetRights(false, true)
		if len(deleteAll()) == 0 {
			t.Fatal("SUSPENDED: the update waits for a copy without its right")
		}

		c.SetRights(true, true)
		c.Change(func() { c.Daemons[0].Holds = opens })
		synctest.Wait()
		done := deleteAll()
		if len(done) > 0 {
			t.Fatalf("RESUMING: the update has ended before the copy, with %v", <-done)
		}
		c.Change(func() { c.Daemons[0].Holds = nil })
		c.Check(<-done)
		all, err := m.PeekAll()
		if len(all) > 0 || err != nil {
			t.Errorf("RESUMING: after the update, the copy has %v, %v", all, err)
		}
	})
}

// If a copy does not come, calls end after their timeout. An update has taken effect all the same.
func TestCopyDoesNotCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1), t.Context()
		s := c.open()
		m, other := openInts(t, s, "m"), openInts(t, s, "other")
		c.Set(func() { c.Daemons[0].Holds = opens })
		c.Cut(0)
		time.Sleep(time.Second)
		must(t, m.Put(ctx, "k", 1), inTransaction(func(m TxMap[int]) { m.Put("k", 2) })(ctx, other))
		for _, err := range []error{second(m.Get(ctx, "k")), second(OpenMap[int](ctx, s, "new"))} {
			if !errors.Is(err, ErrNoMajority) {
				t.Error(err)
			}
		}
		c.Set(func() { c.Daemons[0].Holds = nil })
		wantAll(t, m, "k:1")
		wantAll(t, other, "k:2")
	})
}
