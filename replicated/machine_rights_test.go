// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/testing/testwire"
)

// The rules of state machines have their tests in internal/machines. These tests are about a space without rights.

// notes is a state machine that collects texts.
type notes struct{ Texts []string }

type notesObject = Object[*notes, string, int]

func newNotes() *notes { return &notes{} }

func (n *notes) Apply(_ Moment, text string) int {
	n.Texts = append(n.Texts, text)
	return len(n.Texts)
}

func (n *notes) Answer(Share, string) int { return len(n.Texts) }

var shortLog = WithEagerSnapshots(64 << 10)

func openNotes(t *testing.T, s *Space) *notesObject {
	t.Helper()
	o, err := OpenMachine(t.Context(), s, "notes", newNotes)
	must(t, err)
	return o
}

func addNotes(t *testing.T, o *notesObject, n int, text string) {
	t.Helper()
	for range n {
		must(t, second(o.Do(t.Context(), text)))
	}
	synctest.Wait()
}

// waitForNotes begins to wait for a number of texts. The channel gets the result of Wait.
func waitForNotes(t *testing.T, o *notesObject, texts int) <-chan error {
	result := make(chan error, 1)
	go func() { result <- o.Wait(t.Context(), func(n *notes) bool { return len(n.Texts) >= texts }) }()
	synctest.Wait()
	return result
}

// The other programs do not wait for a state machine without its right. It catches up, and answers questions again.
func TestMachineResumes(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := c.open(shortLog)
		o, other := openNotes(t, s), openNotes(t, c.openAt("b", shortLog))
		c.Check(openInts(t, s, "m").PutEphemeral(ctx, "k", 1)) // the session stays
		wantAnswers := func(want int) {
			t.Helper()
			got, err := Ask(ctx, other, "")
			if len(got) != want || err != nil {
				t.Fatalf("ANSWERS: got %d, want %d; %v", len(got), want, err)
			}
		}
		for round, size := range []int{1, 8 << 10} { // without and with a snapshot
			waited := waitForNotes(t, o, 20*(round+1))
			c.SetRights(false, true)
			addNotes(t, other, 20, strings.Repeat("x", size))
			wantAnswers(1)
			wantRefused(t, second(o.Do(ctx, "")), o.Read(ctx, func(*notes) {}), second(Ask(ctx, o, "")))
			if len(waited) > 0 || len(waitForNotes(t, o, 0)) > 0 || o.Err() != nil {
				t.Fatalf("a wait has ended; the copy has the error %v", o.Err())
			}
			c.SetRights(true, true)
			time.Sleep(lastRetry)
			if len(waited) == 0 {
				t.Fatal("the wait goes on")
			}
			c.Check(<-waited)
			wantAnswers(2)
		}
		n, err := o.Do(ctx, "")
		if n != 41 || err != nil {
			t.Error(n, err)
		}
	})
}

// holdAfterOpen returns a filter that lets only one OPEN reach a daemon.
func holdAfterOpen(d *testwire.Daemon) func(testwire.Frame) []testwire.Frame {
	return func(f testwire.Frame) []testwire.Frame {
		if f.Type == frame.NativeCopy {
			d.Holds = opens
		}
		return []testwire.Frame{f}
	}
}

// A state machine can lose its right while it fetches a snapshot.
func TestMachineResumesFetch(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		o, other := openNotes(t, c.open(shortLog)), openNotes(t, c.openAt("b", shortLog))
		c.SetRights(false, true)
		addNotes(t, other, 20, strings.Repeat("x", 8<<10))
		c.SetRights(true, true)
		c.Set(func() { c.Filter = holdAfterOpen(c.Daemons[0]) })
		c.Change(func() {})
		c.SetRights(false, true)
		c.Set(func() { c.Filter, c.Daemons[0].Holds = nil, nil })
		time.Sleep(time.Minute)
		c.SetRights(true, true)
		time.Sleep(lastRetry)
		length := 0
		err := o.Read(t.Context(), func(n *notes) { length = len(n.Texts) })
		if err != nil || length != 20 {
			t.Errorf("FETCH: %d notes, %v", length, err)
		}
	})
}
