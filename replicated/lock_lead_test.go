// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A program that loses the lead stops its function, and is elected again later. Others see the leader.
func TestLead(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		watcher := c.openAt("c")
		if l, err := watcher.Leader(ctx, "l"); !errors.Is(err, ErrNotFound) || l != (Leader{}) {
			t.Error(l, err)
		}
		var mu sync.Mutex // guards all that follows
		var seen []string
		leaderless := false
		watched := make(chan error)
		until, stopWatching := context.WithCancel(ctx)
		go func() {
			term := Token(0)
			for l, err := range watcher.WatchLeader(until, "l") {
				if err != nil {
					watched <- err
					return
				}
				mu.Lock()
				if l.Term != 0 && l.Term <= term {
					t.Errorf("term %d after %d", l.Term, term)
				}
				term = max(term, l.Term)
				if seen = append(seen, l.Name); l.Name == "" { // short times without a leader can be missing
					seen = seen[:len(seen)-1]
				}
				leaderless = l.Name == ""
				mu.Unlock()
			}
		}()
		var leads atomic.Int32
		lead := func(s *Space, name string) chan error {
			result := make(chan error)
			go func() {
				terms := 0
				result <- s.Lead(ctx, "l", func(ctx context.Context, term Token) error {
					if n := leads.Add(1); n != 1 {
						t.Errorf("%d leaders", n)
					}
					defer leads.Add(-1)
					if l, err := watcher.Leader(ctx, "l"); l != (Leader{name, term}) || err != nil {
						t.Errorf("%+v leads (%v), want %s in term %d", l, err, name, term)
					}
					if terms++; terms == 2 {
						time.Sleep(time.Second)
						return errors.New(name + " resigns")
					}
					<-ctx.Done()
					return ctx.Err()
				})
			}()
			time.Sleep(time.Second)
			return result
		}
		a, b := c.openAt("a", WithName("ada")), c.openAt("b", WithName("ben"))
		down := func(i int, yes bool) { c.Set(func() { c.Daemons[i].Down = yes }) }
		for i := range c.Daemons { // each program stays where it is
			down(i, true)
		}
		first, second := lead(a, "ada"), lead(b, "ben")
		for i := range 2 {
			c.silence(i, true)
			time.Sleep(10 * time.Second)
			down(i, false)
			c.silence(i, false)
			time.Sleep(10 * time.Second)
			down(i, true)
		}
		if err := <-first; err == nil || err.Error() != "ada resigns" {
			t.Error(err)
		}
		if err := <-second; err == nil || err.Error() != "ben resigns" {
			t.Error(err)
		}
		time.Sleep(time.Second)
		stopWatching()
		if err := <-watched; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if got := fmt.Sprintf("%q", seen); got != `["ada" "ben" "ada" "ben"]` || !leaderless {
			t.Error(got, leaderless)
		}
		for _, s := range []*Space{a, b, watcher} {
			s.Close()
		}
		if _, err := watcher.Leader(ctx, "l"); !errors.Is(err, errClosed) {
			t.Error(err)
		}
	})
}

// Elections continue when the daemons have replaced the data. Terms grow.
func TestLeadNewData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newData(t, 1, began, began) // both epochs come from one bootstrap
		s := c.open()
		var terms []Token
		started, result := make(chan bool), make(chan error)
		go func() {
			result <- s.Lead(t.Context(), "l", func(ctx context.Context, term Token) error {
				if terms = append(terms, term); len(terms) == 2 {
					return nil
				}
				close(started)
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		<-started
		c.Change(func() { c.Epoch += 5_000_000 })
		if err := <-result; err != nil || terms[1] < terms[0]+4_000_000 {
			t.Errorf("TERMS: %v (%v)", terms, err)
		}
	})
}

func TestName(t *testing.T) {
	if o := newOptions(nil); !strings.HasSuffix(o.name, fmt.Sprint(" process ", os.Getpid())) {
		t.Error(o.name)
	}
}
