// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/frame"
)

// setRights changes the rights at the first daemon, and ends the copies that have lost theirs. It sends no DATA frame,
// so that only the retries of the space can notice.
func (c *cluster) setRights(reads, changes bool) {
	synctest.Wait()
	c.mu.Lock()
	d := c.daemons[0]
	d.blind = !reads
	c.forbid = !changes
	c.refused = 0
	for s := range d.sessions {
		for id := range s.opens {
			if d.blind {
				s.refuse(frame.NativeOpen, id)
				delete(s.opens, id)
			}
		}
	}
	c.mu.Unlock()
	synctest.Wait()
}

// openElsewhere opens a space at the second daemon, which lets all programs read.
func (c *cluster) openElsewhere() *Space {
	c.t.Helper()
	s, err := Open(c.t.Context(), "b:1", "test", c.options()...)
	c.check(err)
	c.t.Cleanup(func() { _ = s.Close() })
	return s
}

func (c *cluster) check(errs ...error) {
	c.t.Helper()
	err := errors.Join(errs...)
	if err != nil {
		c.t.Fatal(err)
	}
}

func wantRefused(t *testing.T, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if !errors.Is(err, client.ErrAuth) {
			t.Errorf("REFUSED: call %d gets %v", i, err)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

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
	for _, trigger := range []string{"report", "open", "time"} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t, 2), t.Context()
			s := c.open()
			m, other := openInts(t, s, "m"), openInts(t, c.openElsewhere(), "m")
			c.check(m.Put(ctx, "k", 1), m.Put(ctx, "gone", 1))
			loop := watchEnd(t, m)
			c.setRights(false, true)
			c.check(other.Put(ctx, "k", 2), other.Delete(ctx, "gone"))
			time.Sleep(10 * time.Minute)
			read := s.Transact(ctx, func(tx *Tx) error { return errorOf(m.In(tx).Get("k")) })
			wantRefused(t, <-loop, <-watchEnd(t, m), errorOf(m.Get(ctx, "k")), m.Put(ctx, "k", 7), read,
				errorOf(m.Update(ctx, "k", increment)), errorOf(OpenMap[int](ctx, s, "m")))

			c.setRights(true, true)
			switch trigger {
			case "report":
				c.change(func() {})
			case "open":
				c.check(openInts(t, s, "m").Close())
			case "time":
				time.Sleep(lastRetry)
			}
			synctest.Wait()
			all, err := m.PeekAll()
			if len(all) != 1 || all["k"] != 2 || err != nil {
				t.Fatalf("RESUMED: after %s, the copy has %v, %v", trigger, all, err)
			}
			loop = watchEnd(t, m)
			c.check(errorOf(m.Update(ctx, "k", increment)), m.Close())
			if len(loop) > 0 || copies(t, s) > 0 {
				t.Errorf("%d new loops have failed, and %d copies outlast Close", len(loop), copies(t, s))
			}
		})
	}
}

// A read that is under way when its copy loses the right must not return the old value.
func TestReadBesideLostRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := openInts(t, c.open(), "m")
		c.check(m.Put(t.Context(), "k", 1))
		c.change(func() { c.commits = false })
		got := make(chan error)
		go func() { got <- errorOf(m.Get(t.Context(), "k")) }()
		c.setRights(false, true)
		c.change(func() { c.commits = true })
		wantRefused(t, <-got)
	})
}

// The other programs do not wait for a state machine without its right. It catches up, and answers questions again.
func TestMachineResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).shortLog()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := c.open()
		o, other := openNotes(t, s), openNotes(t, c.openElsewhere())
		c.check(openInts(t, s, "m").PutEphemeral(ctx, "k", 1)) // the session stays
		wantAnswers := func(want int) {
			t.Helper()
			got, err := Ask(ctx, other, "")
			if len(got) != want || err != nil {
				t.Fatalf("ANSWERS: got %d, want %d; %v", len(got), want, err)
			}
		}
		for round, size := range []int{1, 8 << 10} { // without and with a snapshot
			waited := waitForNotes(t, o, 20*(round+1))
			c.setRights(false, true)
			addNotes(t, other, 20, strings.Repeat("x", size))
			wantAnswers(1)
			wantRefused(t, errorOf(o.Do(ctx, note{})), o.Read(ctx, func(*notes) {}), errorOf(Ask(ctx, o, "")))
			if len(waited) > 0 || len(waitForNotes(t, o, 0)) > 0 || o.Err() != nil {
				t.Fatalf("a wait has ended; the copy has the error %v", o.Err())
			}
			c.setRights(true, true)
			time.Sleep(lastRetry)
			if len(waited) == 0 {
				t.Fatal("the wait goes on")
			}
			c.check(<-waited)
			wantAnswers(2)
		}
		n, err := o.Do(ctx, note{})
		if n != 41 || err != nil {
			t.Error(n, err)
		}
	})
}

// A state machine can lose its right while it fetches a snapshot.
func TestMachineResumesFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).shortLog()
		o, other := openNotes(t, c.open()), openNotes(t, c.openElsewhere())
		c.setRights(false, true)
		addNotes(t, other, 20, strings.Repeat("x", 8<<10))
		c.setRights(true, true)
		c.change(func() { c.daemons[0].lastOpen = true })
		synctest.Wait()
		c.setRights(false, true)
		time.Sleep(time.Minute)
		c.setRights(true, true)
		time.Sleep(lastRetry)
		if o.Err() != nil || c.length(t, o) != 20 {
			t.Errorf("FETCH: %v", o.Err())
		}
	})
}

// A program without rights sends few requests, because the daemon logs each refusal. Its entries return with the right.
func TestLostRightsAreQuiet(t *testing.T) {
	for _, reads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := newCluster(t, 1), t.Context()
			s := c.open()
			o, closed := openNotes(t, s), openInts(t, s, "m")
			c.check(closed.PutEphemeral(ctx, "k", 1), closed.Close())
			time.Sleep(time.Second)
			c.setRights(reads, false)
			time.Sleep(10 * time.Minute)
			c.change(func() {
				if c.refused > 100 {
					t.Errorf("QUIET: the daemon has refused %d requests in 10 minutes", c.refused)
				}
			})
			c.setRights(true, true)
			time.Sleep(lastRetry + 5*time.Second)
			answers, err := Ask(ctx, o, "")
			if len(answers) != 1 || err != nil || c.entries("m") != 1 {
				t.Errorf("RETURNED: %d answers, %v; %d ephemeral entries", len(answers), err, c.entries("m"))
			}
		})
	}
}

// A lock ends with the right to read it, because its holder could not see a break.
func TestLockEndsWithRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		hasEnded := false
		err := c.open().Lock(t.Context(), "l", func(held context.Context, _ Token) error {
			c.setRights(false, true)
			hasEnded = held.Err() != nil
			return held.Err()
		})
		if !hasEnded || err == nil {
			t.Errorf("the holder's context has ended: %t; Lock returns %v", hasEnded, err)
		}
	})
}
