// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
)

// waitForNotes begins to wait for a number of texts. The channel gets the result of Wait.
func waitForNotes(t *testing.T, o *object[*notes, note, int], texts int) <-chan error {
	result := make(chan error, 1)
	go func() { result <- o.Wait(t.Context(), func(n *notes) bool { return len(n.Texts) >= texts }) }()
	synctest.Wait()
	return result
}

func addNotes(t *testing.T, o *object[*notes, note, int], n int, text string) {
	t.Helper()
	for range n {
		perform(t, o, note{Text: text})
	}
	synctest.Wait()
}

// Wait returns with the operation that makes its condition true. It outlasts outages, and does not poll.
func TestWait(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		a, b := openNotes(t, c.open()), openNotes(t, c.open())
		if len(waitForNotes(t, a, 0)) == 0 {
			t.Error("Wait waits for a condition that holds")
		}
		one, two := waitForNotes(t, a, 1), waitForNotes(t, a, 2)
		addNotes(t, b, 1, "x")
		if len(one) != 1 || len(two) != 0 {
			t.Fatalf("WOKEN: after one operation, %d waits for it have ended, and %d for two", len(one), len(two))
		}

		time.Sleep(time.Second) // the record of the last result is an entry too
		looks := 0
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := a.Wait(ctx, func(*notes) bool { looks++; return false })
		if looks != 1 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("an idle minute has %d looks, and ends with %v", looks, err)
		}
		err = a.Wait(ctx, func(*notes) bool { return true })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ENDED: a worker with work does not see the end of its context: %v", err)
		}

		c.Change(func() { c.Outage = true })
		c.Cut(0)
		time.Sleep(time.Minute)
		c.Change(func() { c.Outage = false })
		if len(two) != 0 || a.Err() != nil {
			t.Fatalf("an outage has ended the wait; the copy has the error %v", a.Err())
		}
		addNotes(t, b, 1, "x")
		err = errors.Join(<-one, <-two)
		if err != nil {
			t.Error(err)
		}
	})
}

// Each end of a copy closes Done and ends Wait, with the same reason as Err.
func TestDone(t *testing.T) {
	for name, want := range map[string]error{"panic": ErrStopped, "delete": ErrStopped, "close": client.ErrClosed} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s := c.open()
			o, other := openNotes(t, s), openNotes(t, c.open())
			waited := waitForNotes(t, o, 1)
			select {
			case <-o.Done():
				t.Fatalf("a new copy is done: %v", o.Err())
			default:
			}
			switch name {
			case "panic":
				_, _ = other.Do(t.Context(), note{Fail: true})
			case "delete":
				_ = s.DeleteMachine(t.Context(), "notes")
			case "close":
				_ = s.Close()
			}
			<-o.Done()
			synctest.Wait()
			if len(waited) == 0 {
				t.Fatalf("STOPPED: %s does not end Wait", name)
			}
			for _, err := range []error{o.Err(), <-waited, <-waitForNotes(t, o, 0)} {
				if !errors.Is(err, want) || !strings.Contains(err.Error(), `state machine "notes"`) {
					t.Errorf("STOPPED: %s gives %v, want %v", name, err, want)
				}
			}
		})
	}
}
