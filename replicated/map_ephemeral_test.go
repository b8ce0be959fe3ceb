// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// An ephemeral entry lives as long as its program, also if that loses its daemon.
func TestEphemeral(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other, ctx := c.open(), c.open(), t.Context()
		services, theirs := openInts(t, s, "services"), openInts(t, other, "services")
		has := func(want string) {
			t.Helper()
			if all, err := theirs.All(ctx); fmt.Sprint(all) != "map["+want+"]" || err != nil {
				t.Errorf("RUNNING: got %v %v, want %s", all, err, want)
			}
		}
		for i, key := range []string{"a", "b", "c", "d"} {
			must(t, services.PutEphemeral(ctx, key, i+1))
		}
		time.Sleep(time.Minute)
		has("a:1 b:2 c:3 d:4")
		c.Cut(0)
		time.Sleep(time.Minute)
		has("a:1 b:2 c:3 d:4")
		// A daemon that hangs, too.
		c.Set(func() { c.Daemons[0].Silent = true })
		time.Sleep(time.Minute)
		has("a:1 b:2 c:3 d:4")

		// Other writes make the entry an ordinary one. A deleted one does not return.
		if err := theirs.Put(ctx, "a", 5); err != nil {
			t.Error(err)
		}
		if err := theirs.Delete(ctx, "b"); err != nil {
			t.Error(err)
		}
		if err := services.Delete(ctx, "c"); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * time.Second)
		// The program cannot connect for too long: the entry ends, and returns.
		c.Set(func() { c.Daemons[0].Down, c.Daemons[1].Down, c.Daemons[0].Silent = true, true, false })
		c.Cut(0)
		c.Cut(1)
		time.Sleep(10 * time.Second)
		if c.Entries("services")["d"].Version != 0 {
			t.Error("the entry of a program without a session stays")
		}
		c.Set(func() { c.Daemons[0].Down, c.Daemons[1].Down = false, false })
		time.Sleep(5 * time.Second)
		has("a:5 d:4")
		var last Entry[int]
		go func() {
			for last = range theirs.Watch(ctx) { //nolint:errcheck // an error has an empty entry
			}
		}()
		synctest.Wait()
		s.Close()
		time.Sleep(100 * time.Millisecond) // Close does not wait for the commit, but that needs much less than a lease
		has("a:5")
		synctest.Wait()
		if last.Key != "d" || !last.Deleted {
			t.Errorf("RUNNING: a watcher has last seen %+v", last)
		}
	})
}

func TestEphemeralFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		m := openInts(t, s, "m")
		for i := range update.MaxEphemerals / update.MaxWrites {
			err := s.Transact(ctx, func(tx *Tx) error {
				for k := range update.MaxWrites {
					m.In(tx).PutEphemeral(fmt.Sprint(i, "-", k), k)
				}
				return nil
			})
			must(t, err)
		}
		err := m.PutEphemeral(ctx, "more", 1)
		if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "can have 10000") {
			t.Error(err)
		}
		if err := m.Put(ctx, "more", 1); err != nil {
			t.Error(err)
		}
	})
}

// A program that was away does not take a key from the one that has it now.
func TestEphemeralTaken(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		must(t, m.PutEphemeral(ctx, "a", 1))
		other := c.openAt("b")
		time.Sleep(5 * time.Second)
		c.Change(func() {
			c.Daemons[0].Down = true
			c.Daemons[1].Down = true
		})
		c.Cut(0) // a connected program would see the other entry come, and put its own again later
		time.Sleep(10 * time.Second)
		theirs := openInts(t, other, "m")
		if _, err := theirs.Get(ctx, "a"); !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
		if err := theirs.PutEphemeral(ctx, "a", 2); err != nil {
			t.Error(err)
		}
		c.Change(func() { c.Daemons[0].Down = false })
		time.Sleep(10 * time.Second)
		if v, err := m.Get(ctx, "a"); v != 2 || err != nil {
			t.Error(v, err)
		}
		other.Close()
		time.Sleep(3 * time.Second) // the first program checks its entries at each keepalive
		if _, err := m.Get(ctx, "a"); !errors.Is(err, ErrNotFound) {
			t.Error("the first program has taken the key back:", err)
		}
	})
}

// The answer to an early question comes after the session has ended, and begun again.
func TestEphemeralLateAnswer(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s, ctx := c.open(), t.Context()
		m := openInts(t, s, "m")
		must(t, m.PutEphemeral(ctx, "a", 1))
		time.Sleep(900 * time.Millisecond) // no question is under way
		c.endSession(s)
		s.mu.Lock()
		s.keepalive.request++
		s.keepalive.asked, s.keepalive.until = time.Now().Add(-2*time.Second), time.Now().Add(-time.Second)
		request := s.keepalive.request
		s.mu.Unlock()
		s.handleKept(frame.NativeKeptInfo{Request: request, Time: 2500})
		synctest.Wait() // a read could overtake the put
		if v, err := m.Get(ctx, "a"); v != 1 || err != nil {
			t.Error("the entry does not return:", err)
		}
	})
}

// The session ends for the program before it ends for others.
func TestSessionHolds(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s := c.open()
		stop := s.keepSession()
		for range 100 {
			time.Sleep(137 * time.Millisecond)
			if client, until, _ := s.sessionHolds(); client == 0 || time.Until(until) < time.Second {
				t.Fatal("the session does not hold:", client, time.Until(until))
			}
		}
		first, _, _ := s.sessionHolds()
		// A daemon that fails, and then one that hangs, do not end it.
		c.Cut(0)
		time.Sleep(time.Second)
		c.Set(func() { c.Daemons[0].Silent = true })
		for range 50 {
			time.Sleep(100 * time.Millisecond)
			if client, until, _ := s.sessionHolds(); client != first || time.Until(until) <= 0 {
				t.Fatal("the session has ended:", client, time.Until(until))
			}
		}
		c.Change(func() { c.Outage = true })
		time.Sleep(3 * time.Second)
		_, until, changed := s.sessionHolds()
		if time.Until(until) > 0 {
			t.Error("the session holds without the daemons")
		}
		c.Change(func() { c.Outage = false })
		<-changed
		if client, until, _ := s.sessionHolds(); client != first || time.Until(until) <= 0 {
			t.Error("the session does not hold again")
		}
		stop()
		stop()
		time.Sleep(5 * time.Second)
		s.mu.Lock()
		if s.keepalive.users != 0 || s.ticking {
			t.Error("the program goes on to ask")
		}
		s.mu.Unlock()
	})
}
