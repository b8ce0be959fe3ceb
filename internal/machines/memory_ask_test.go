// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// Programs answer for their shares. A question survives the end of one of them.
func TestAsk(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		leaves := c.open()
		a, b, gone := openNotes(t, c.open()), openNotes(t, c.open()), openNotes(t, leaves)
		synctest.Wait() // Ask divides the work among the programs that its own copy knows
		for i := range 30 {
			perform(t, a, note{Text: fmt.Sprint(i)})
		}
		ask := func(ctx context.Context, want string) {
			t.Helper()
			if got, err := replicated.Ask(ctx, b.Object, "1"); fmt.Sprint(got) != want {
				t.Errorf("answers %v, %v, want %s", got, err, want)
			}
		}
		ask(t.Context(), "[1 10 1]")
		gone.state().hang = make(chan struct{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var incomplete *replicated.IncompleteError
		_, err := replicated.Ask(ctx, b.Object, "1")
		if !errors.As(err, &incomplete) || len(incomplete.Missing) != 1 || incomplete.Missing[0] != gone.Self() {
			t.Error(err)
		}
		time.AfterFunc(time.Second, func() { go leaves.Close() })
		ask(t.Context(), "[6 6]")
		close(gone.state().hang)
		synctest.Wait()
		if n := c.Len("notes" + update.AnswersSuffix); n != 0 {
			t.Errorf("%d answers stay", n)
		}
	})
}

// A question is removed, also if its caller does not learn whether it was asked.
func TestAskUnknown(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		o := openNotes(t, c.open())
		c.Set(func() { c.Daemons[0].Holds = []frame.NativeType{frame.NativeAnswer} })
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := replicated.Ask(ctx, o.Object, ""); !errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		c.Lag(0, false)
		time.Sleep(time.Minute)
		for key := range c.Entries("notes") {
			if strings.HasPrefix(key, machines.QuestionKey) {
				t.Errorf("%s stays", key)
			}
		}
	})
}

// While operations continue and daemons lag, all answers are about the same state. It includes all operations that
// ended before the question.
func TestAskOneState(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		c.SetDelay(20 * time.Millisecond)
		var all []*object[*notes, note, int]
		for i := range 3 {
			all = append(all, openNotes(t, c.openAt(string(rune('a'+i)))))
		}
		var work sync.WaitGroup
		var done atomic.Int64
		stop := make(chan struct{})
		for i, o := range all {
			work.Go(func() {
				for {
					select {
					case <-stop:
						return
					case <-time.After(time.Duration(3+i) * time.Millisecond):
					}
					if _, err := o.Do(t.Context(), note{Text: "x"}); err != nil {
						t.Error(err)
					}
					done.Add(1)
				}
			})
		}
		for i := range 50 {
			c.Lag(i%3, true)
			time.AfterFunc(time.Duration(i%5)*20*time.Millisecond, func() { c.Lag(i%3, false) })
			before := done.Load()
			got, err := replicated.Ask(t.Context(), all[i%3].Object, "")
			if err != nil || len(got) != 3 || got[0] != got[1] || got[0] != got[2] || int64(got[0]) < before {
				t.Errorf("STATE: answers %v, %v after %d operations", got, err, before)
			}
		}
		close(stop)
		work.Wait()
	})
}

// A call that waits for a copy ends when the copy stops, and later calls fail too.
func TestCallsOfStoppedCopy(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		o, slow := openNotes(t, c.open()), openNotes(t, c.open())
		synctest.Wait()
		slow.state().hang = make(chan struct{})
		defer close(slow.state().hang)
		time.AfterFunc(time.Second, func() { o.Fail(ErrStopped) })
		for i, err := range []error{
			errorOf(replicated.Ask(ctx, o.Object, "")), errorOf(replicated.Ask(ctx, o.Object, "")),
			o.ReadKey(ctx, "k", func(*notes) {}), errorOf(o.Do(ctx, note{})),
		} {
			if !errors.Is(err, ErrStopped) {
				t.Errorf("call %d returns %v", i, err)
			}
		}
	})
}
