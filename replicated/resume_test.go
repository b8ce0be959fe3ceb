// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/testing/testlong"
)

func wantRefused(t *testing.T, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if !errors.Is(err, client.ErrAuth) {
			t.Errorf("REFUSED: call %d gets %v", i, err)
		}
	}
}

// watchEnd begins a loop over a map. The channel gets its first error.
func watchEnd(t *testing.T, m *Map[int]) <-chan error {
	end := make(chan error, 1)
	go func() {
		for _, err := range m.Watch(t.Context()) {
			if err != nil {
				end <- err
				return
			}
		}
	}()
	synctest.Wait()
	return end
}

// A map without its right fails all calls but Peek. It resumes after a report of the daemon, at OpenMap, or by itself.
func TestMapResumes(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, trigger := range []string{"report", "open", "time"} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t, 2), t.Context()
			s := c.open()
			m, other := openInts(t, s, "m"), openInts(t, c.openAt("b"), "m")
			c.Check(m.Put(ctx, "k", 1), m.Put(ctx, "gone", 1))
			loop := watchEnd(t, m)
			c.SetRights(false, true)
			c.Check(other.Put(ctx, "k", 2), other.Delete(ctx, "gone"))
			time.Sleep(10 * time.Minute)
			read := s.Transact(ctx, func(tx *Tx) error { return second(m.In(tx).Get("k")) })
			wantRefused(t, <-loop, <-watchEnd(t, m), second(m.Get(ctx, "k")), m.Put(ctx, "k", 7), read,
				second(m.Update(ctx, "k", increment)), second(OpenMap[int](ctx, s, "m")))

			c.SetRights(true, true)
			switch trigger {
			case "report":
				c.Change(func() {})
			case "open":
				c.Check(openInts(t, s, "m").Close())
			case "time":
				time.Sleep(lastRetry)
			}
			synctest.Wait()
			all, err := m.PeekAll()
			if len(all) != 1 || all["k"] != 2 || err != nil {
				t.Fatalf("RESUMED: after %s, the copy has %v, %v", trigger, all, err)
			}
			loop = watchEnd(t, m)
			c.Check(second(m.Update(ctx, "k", increment)), m.Close())
			if len(loop) > 0 || copies(t, s) > 0 {
				t.Errorf("%d new loops have failed, and %d copies outlast Close", len(loop), copies(t, s))
			}
		})
	}
}

// A read that is under way when its copy loses the right must not return the old value.
func TestReadBesideLostRight(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		m := openInts(t, c.open(), "m")
		c.Check(m.Put(t.Context(), "k", 1))
		c.Change(func() { c.Outage = true })
		got := make(chan error)
		go func() { got <- second(m.Get(t.Context(), "k")) }()
		c.SetRights(false, true)
		c.Change(func() { c.Outage = false })
		wantRefused(t, <-got)
	})
}

// A program without rights sends few requests, because the daemon logs each refusal. Its entries return with the right.
func TestLostRightsAreQuiet(t *testing.T) {
	for _, reads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t, 1), t.Context()
			s := c.open()
			o, closed := openNotes(t, s), openInts(t, s, "m")
			c.Check(closed.PutEphemeral(ctx, "k", 1), closed.Close())
			time.Sleep(time.Second)
			c.SetRights(reads, false)
			time.Sleep(10 * time.Minute)
			if n := c.Counts().Refused; n > 100 {
				t.Errorf("QUIET: the daemon has refused %d requests in 10 minutes", n)
			}
			c.SetRights(true, true)
			time.Sleep(lastRetry + 5*time.Second)
			answers, err := Ask(ctx, o, "")
			if len(answers) != 1 || err != nil || c.Len("m") != 1 {
				t.Errorf("RETURNED: %d answers, %v; %d ephemeral entries", len(answers), err, c.Len("m"))
			}
		})
	}
}

// A lock ends with the right to read it, because its holder could not see a break.
func TestLockEndsWithRight(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		hasEnded := false
		err := c.open().Lock(t.Context(), "l", func(held context.Context, _ Token) error {
			c.SetRights(false, true)
			hasEnded = held.Err() != nil
			return held.Err()
		})
		if !hasEnded || err == nil {
			t.Errorf("the holder's context has ended: %t; Lock returns %v", hasEnded, err)
		}
	})
}
