// SPDX-License-Identifier: Apache-2.0

package replicated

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

	"evensong/internal/proto/update"
)

// Programs answer for their shares. A question survives the end of one of them.
func TestAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leaves := c.open()
		a, b, gone := openNotes(t, c.open()), openNotes(t, c.open()), openNotes(t, leaves)
		synctest.Wait() // Ask divides the work among the programs that its own copy knows
		for i := range 30 {
			if _, err := a.Do(t.Context(), note{Text: fmt.Sprint(i)}); err != nil {
				t.Fatal(err)
			}
		}
		ask := func(ctx context.Context, want string) {
			t.Helper()
			if got, err := Ask(ctx, b, "1"); fmt.Sprint(got) != want {
				t.Errorf("answers %v, %v, want %s", got, err, want)
			}
		}
		ask(t.Context(), "[1 10 1]")
		gone.state().hang = make(chan struct{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var incomplete *IncompleteError
		_, err := Ask(ctx, b, "1")
		if !errors.As(err, &incomplete) || len(incomplete.Missing) != 1 || incomplete.Missing[0] != gone.self() {
			t.Error(err)
		}
		time.AfterFunc(time.Second, func() { go leaves.Close() })
		ask(t.Context(), "[6 6]")
		close(gone.state().hang)
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		if n := c.daemons[0].state.Len("test", "notes"+update.AnswersSuffix); n != 0 {
			t.Errorf("%d answers stay", n)
		}
	})
}

// A question is removed, also if its caller does not learn whether it was asked.
func TestAskUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		o := openNotes(t, c.open())
		synctest.Wait() // later updates would let the daemon answer
		c.mu.Lock()
		c.daemons[0].lag = 1
		c.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := Ask(ctx, o, ""); !errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		c.catchUp()
		time.Sleep(time.Minute)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.daemons[0].state.Scan("test", "notes", questionKey, func(key, _ []byte, _ uint64) bool {
			if strings.HasPrefix(string(key), questionKey) {
				t.Errorf("%s stays", key)
			}
			return true
		})
	})
}

// While operations continue and daemons lag, all answers are about the same state. It includes all operations that
// ended before the question.
func TestAskOneState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.delay = 20 * time.Millisecond
		var all []*Object[*notes, note, int]
		for i := range 3 {
			s, err := Open(t.Context(), string(rune('a'+i))+":1", "test", c.options()...)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			all = append(all, openNotes(t, s))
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
			c.mu.Lock()
			c.daemons[i%3].lag = i % 5 % 3
			c.mu.Unlock()
			before := done.Load()
			got, err := Ask(t.Context(), all[i%3], "")
			if err != nil || len(got) != 3 || got[0] != got[1] || got[0] != got[2] || int64(got[0]) < before {
				t.Errorf("STATE: answers %v, %v after %d operations", got, err, before)
			}
		}
		close(stop)
		work.Wait()
	})
}
