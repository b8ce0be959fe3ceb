// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testwire"
)

// A lateUpdate changes the key "a", whose ephemeral entry has the value 1.
type lateUpdate struct {
	do        func(ctx context.Context, m *Map[int]) error
	isFirst   bool   // the key has no entry before
	done      string // the map after the update has taken effect
	forgotten string // the map if the program never learns of that
}

func inTransaction(f func(m TxMap[int])) func(context.Context, *Map[int]) error {
	return func(ctx context.Context, m *Map[int]) error {
		return m.space.Transact(ctx, func(tx *Tx) error {
			f(m.In(tx))
			return nil
		})
	}
}

func putTwo(ctx context.Context, m *Map[int]) error { return m.PutEphemeral(ctx, "a", 2) }

var lateUpdates = map[string]lateUpdate{
	"first ephemeral put": {do: putTwo, isFirst: true, done: "a:2"},
	"ephemeral put":       {do: putTwo, done: "a:2", forgotten: "a:2"},
	"put": {
		do:   func(ctx context.Context, m *Map[int]) error { return m.Put(ctx, "a", 2) },
		done: "a:2", forgotten: "a:2",
	},
	"put that expires": {
		do:   func(ctx context.Context, m *Map[int]) error { return m.PutTTL(ctx, "a", 2, time.Hour) },
		done: "a:2", forgotten: "a:2",
	},
	"delete": {do: func(ctx context.Context, m *Map[int]) error { return m.Delete(ctx, "a") }},
	"delete of a range": {do: func(ctx context.Context, m *Map[int]) error {
		_, err := m.DeletePrefix(ctx, "a")
		return err
	}},
	"delete in a transaction": {do: inTransaction(func(m TxMap[int]) { m.Delete("a") })},
	"ephemeral put in a transaction": {
		do:   inTransaction(func(m TxMap[int]) { m.PutEphemeral("a", 2) }),
		done: "a:2", forgotten: "a:2",
	},
	"ephemeral put after a read": {
		do: inTransaction(func(m TxMap[int]) {
			n, _ := m.Get("a")
			m.PutEphemeral("a", n+1)
		}),
		done: "a:2",
	},
}

// A fate is what happens to an update whose caller stops waiting.
type fate struct {
	timesOut  bool // the call waits for 5 s, and not only for its context
	isDropped bool // the update never arrives
	keptFirst bool // after the outage, the session is renewed before the answer comes
	forgotten bool // the daemons drop the registration, so no answer ever comes
}

// After an outage, the ephemeral entries follow the outcome of an update, although its caller has stopped waiting.
func TestEphemeralFollowsOutcome(t *testing.T) {
	fates := map[string]fate{
		"done":                 {},
		"done after a timeout": {timesOut: true},
		"done after KEPT":      {keptFirst: true},
		"canceled":             {isDropped: true},
		"canceled after KEPT":  {isDropped: true, keptFirst: true},
		"forgotten":            {forgotten: true},
	}
	for name, u := range lateUpdates {
		for how, f := range fates {
			t.Run(name+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { giveUpBeforeOutage(t, u, f) })
			})
		}
	}
}

func giveUpBeforeOutage(t *testing.T, u lateUpdate, f fate) {
	c := newCluster(t, 1)
	s, d := c.open(), c.Daemons[0]
	m := openInts(t, s, "m")
	defer s.keepSession()()
	before := ""
	if !u.isFirst {
		before = "a:1"
		must(t, m.PutEphemeral(t.Context(), "a", 1))
	}
	time.Sleep(1100 * time.Millisecond) // no KEEP is under way
	client, _, _ := s.sessionHolds()
	c.Lag(0, true)
	if f.isDropped {
		c.Set(func() { c.Drop = 1 })
	}

	patience := time.Millisecond
	if f.timesOut {
		patience = time.Hour
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	result := make(chan error)
	go func() { result <- u.do(ctx, m) }()
	synctest.Wait()
	c.Set(func() { d.Down = true })
	c.Cut(0)
	c.Lag(0, false)
	if err := <-result; !errors.Is(err, ErrUnknown) {
		t.Fatal("the update ends with", err)
	}
	time.Sleep(10 * time.Second)
	if f.forgotten {
		c.Forget(client)
	}
	c.Change(func() {
		d.Down = false
		if f.keptFirst {
			c.Drop = 1
		}
	})
	time.Sleep(20 * time.Second)

	want := u.done
	switch {
	case f.isDropped:
		want = before
	case f.forgotten:
		want = u.forgotten
	}
	all, err := m.All(t.Context())
	if fmt.Sprint(all) != "map["+want+"]" || err != nil {
		t.Errorf("OUTCOME: the map is %v (%v), want %q", all, err, want)
	}
}

// The first ephemeral entry of a program stays, although its caller has not waited for it.
func TestLateEphemeralStays(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openInts(t, s, "m")
		must(t, m.Put(t.Context(), "registers", 1))
		c.Lag(0, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := putTwo(ctx, m); !errors.Is(err, ErrUnknown) {
			t.Fatal(err)
		}
		c.Lag(0, false)
		time.Sleep(time.Minute)
		if _, until, _ := s.sessionHolds(); time.Until(until) <= 0 {
			t.Error("OUTCOME: the program does not keep the session of its entry")
		}
	})
}

// withoutAnswers is a filter that drops the answers to updates.
func withoutAnswers(f testwire.Frame) []testwire.Frame {
	if f.Type == frame.NativeAnswer {
		return nil
	}
	return []testwire.Frame{f}
}

// endSession ends the session of a space, as if its lease had expired. The update for that names the position at which
// the session has begun, so endSession tries all.
func (c *cluster) endSession(s *Space) {
	s.mu.Lock()
	client, last := s.client, s.position
	s.mu.Unlock()
	for since := range last + 1 {
		c.Submit(update.AppendPart(nil, client, since))
	}
	synctest.Wait()
}

// A daemon that continues with a snapshot skips answers, so the answer to an earlier put can come last, or never.
func TestEphemeralAnswersInAnotherOrder(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s := c.open()
			m := openInts(t, s, "m")
			must(t, m.PutEphemeral(t.Context(), "a", 1))
			time.Sleep(1100 * time.Millisecond)
			client, _, _ := s.sessionHolds()
			c.Set(func() { c.Filter = withoutAnswers })
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			if err := putTwo(ctx, m); !errors.Is(err, ErrUnknown) {
				t.Fatal(err)
			}
			c.Set(func() { c.Filter = nil })
			must(t, m.PutEphemeral(t.Context(), "a", 3))
			if !forgotten {
				time.Sleep(5 * time.Second)
			}
			c.Forget(client)
			time.Sleep(5 * time.Second)
			if got, err := m.Get(t.Context(), "a"); got != 3 {
				t.Errorf("OUTCOME: the entry returns as %d (%v), want 3", got, err)
			}
		})
	}
}

// A lost entry does not return after a delete that has waited in the gate.
func TestEphemeralDeleteWaitsInGate(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		m := openInts(t, s, "m")
		bulk, err := OpenMap[string](t.Context(), s, "bulk")
		if err == nil {
			err = m.PutEphemeral(t.Context(), "a", 1)
		}
		must(t, err)
		time.Sleep(900 * time.Millisecond) // no KEEP is under way
		c.endSession(s)
		c.Lag(0, true)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		half := strings.Repeat("x", minWindow/2)
		for _, call := range []func() error{
			func() error { return bulk.Put(ctx, "fills the gate", half) },
			func() error { return m.Delete(ctx, "a") },
			func() error { return bulk.Put(t.Context(), "fills the window", half) },
		} {
			go func() {
				if err := call(); err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
		}
		s.mu.Lock()
		if s.gate.Len() != 1 {
			t.Error("the delete does not wait in the gate")
		}
		s.checkEphemerals(true)
		s.mu.Unlock()
		c.Lag(0, false)
		time.Sleep(10 * time.Second)
		if all, err := m.All(t.Context()); len(all) != 0 || err != nil {
			t.Errorf("after the delete, the map is %v (%v)", all, err)
		}
	})
}
