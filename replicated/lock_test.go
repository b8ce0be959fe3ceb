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
)

// Programs get a lock one after the other, in the order in which they asked.
func TestLockOrder(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		var order []int
		var last Token
		holders := 0
		var spaces []*Space
		done := make(chan error)
		for i := range 6 {
			s := c.openAt(string(rune('a' + i%3)))
			spaces = append(spaces, s)
			go func() {
				done <- s.Lock(t.Context(), "l", func(ctx context.Context, token Token) error {
					if holders++; holders > 1 || token <= last || ctx.Err() != nil {
						t.Errorf("DATA-8: %d, token %d after %d, context: %v", holders, token, last, ctx.Err())
					}
					last = token
					order = append(order, i)
					time.Sleep(5 * time.Second)
					holders--
					if i == 3 {
						return errors.New("mine")
					}
					return nil
				})
			}()
			time.Sleep(100 * time.Millisecond)
		}
		for i := range spaces {
			if err := <-done; i == 3 && (err == nil || err.Error() != "mine") || i != 3 && err != nil {
				t.Error(i, err)
			}
		}
		if fmt.Sprint(order) != "[0 1 2 3 4 5]" || last < began {
			t.Error(order, last)
		}
		if n := c.Len("lock:l"); n != 0 {
			t.Errorf("%d entries are left", n)
		}
	})
}

// A program that loses its daemons learns of it before another program gets the lock. So does one that was paused: its
// first check of the context shows it, though no timer has run.
func TestLockLost(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other := c.openAt("a"), c.openAt("b")
		c.Change(func() { c.Daemons[1].Down = true }) // s cannot go there
		var lost, taken time.Time
		var paused *tenure
		started := make(chan bool)
		result := make(chan error)
		go func() {
			result <- s.Lock(t.Context(), "l", func(ctx context.Context, _ Token) error {
				close(started)
				time.Sleep(time.Minute)
				if ctx.Err() != nil {
					t.Error("lost without a reason")
				}
				// A paused program changes nothing in its memory.
				paused = newTenure(context.Background(), *ctx.(*tenure).until.Load())
				c.silence(0, true)
				<-ctx.Done()
				lost = time.Now()
				if context.Cause(ctx) != ErrLost {
					t.Error(context.Cause(ctx))
				}
				return ctx.Err()
			})
		}()
		<-started
		if err := other.Lock(t.Context(), "l", func(context.Context, Token) error {
			taken = time.Now()
			if paused.over.Load() {
				t.Error("the paused program was not paused")
			}
			select {
			case <-paused.Done():
			default:
				t.Error("PAUSED: the program works on")
			}
			if paused.Err() == nil {
				t.Error("PAUSED: the program does not learn that it has lost the lock")
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
		if err := <-result; !errors.Is(err, ErrLost) || !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		if d := taken.Sub(lost); d <= 0 || d > update.MinLease {
			t.Errorf("DATA-8: the lock was taken %v after it was lost", d)
		}
		c.silence(0, false)
		if err := s.Lock(t.Context(), "l", func(context.Context, Token) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// A function that ignores its context, and returns too late, has lost the lock all the same.
func TestLockLostUnnoticed(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		for _, timeout := range []time.Duration{time.Hour, time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			if err := s.Lock(ctx, "l", func(context.Context, Token) error {
				c.silence(0, true)
				time.Sleep(10 * time.Second)
				c.silence(0, false)
				return nil
			}); !errors.Is(err, ErrLost) {
				t.Error(timeout, err)
			}
			cancel()
		}
	})
}

// A caller that gives up leaves no entry that others would wait for.
func TestLockGiveUp(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other, ctx := c.openAt("a"), c.openAt("b"), t.Context()
		never := func(context.Context, Token) error {
			t.Error("the function was called")
			return nil
		}
		err := s.Lock(ctx, "l", func(ctx context.Context, _ Token) error {
			for _, s := range []*Space{s, other} {
				short, cancel := context.WithTimeout(t.Context(), time.Minute)
				if err := s.Lock(short, "l", never); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrUnknown) {
					t.Error(err)
				}
				cancel()
			}
			time.Sleep(time.Second)
			if n := c.Len("lock:l"); n != 1 {
				t.Errorf("%d entries", n)
			}
			return s.Lock(ctx, "l", never)
		})
		if err == nil || !strings.Contains(err.Error(), "wait for itself") {
			t.Error(err)
		}
		if err := s.Lock(ctx, "", never); err == nil {
			t.Error("a lock without a name")
		}
		if err := s.Lock(ctx, strings.Repeat("x", 255), never); err == nil {
			t.Error("a lock with a long name")
		}
		// Without a majority, the caller waits, and leaves nothing either.
		c.Change(func() { c.Outage = true })
		short, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := s.Lock(short, "l", never); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		c.Change(func() { c.Outage = false })
		if err := other.Lock(ctx, "l", func(context.Context, Token) error { return nil }); err != nil {
			t.Error(err)
		}
		s.Close()
		other.Close()
		if err := s.Lock(ctx, "l", never); !errors.Is(err, errClosed) {
			t.Error(err)
		}
	})
}

// TryLock and TryLead take a free lock. They fail at once if the lock has a holder, and time out without a majority.
func TestTryLock(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		s, other, ctx := c.openAt("a"), c.openAt("b"), t.Context()
		never := func(context.Context, Token) error { return errors.New("the function was called") }
		type call = func(*Space, context.Context, string, func(context.Context, Token) error) error
		for object, try := range map[string]call{"lock:l": (*Space).TryLock, "lead:l": (*Space).TryLead} {
			mine := errors.New("mine")
			err := try(s, ctx, "l", func(inner context.Context, _ Token) error {
				begin := time.Now()
				for _, err := range []error{try(other, ctx, "l", never), try(s, ctx, "l", never), try(s, inner, "l", never)} {
					if !errors.Is(err, ErrHeld) || time.Since(begin) > time.Second || c.Len(object) != 1 {
						t.Error(object, err, time.Since(begin), c.Len(object))
					}
				}
				return mine
			})
			if !errors.Is(err, mine) || c.Len(object) != 0 {
				t.Error(object, err)
			}

			// Of calls at the same moment, exactly one wins.
			results := make(chan error)
			for i := range 10 {
				go func() {
					results <- try([]*Space{s, other}[i%2], ctx, "l", func(context.Context, Token) error {
						time.Sleep(time.Minute)
						return nil
					})
				}()
			}
			for i := range 10 {
				if err := <-results; i < 9 && !errors.Is(err, ErrHeld) || i == 9 && err != nil {
					t.Error(object, i, err)
				}
			}

			err = try(s, ctx, "l", func(ctx context.Context, _ Token) error {
				c.Change(func() { c.Outage = true })
				<-ctx.Done()
				return nil
			})
			if !errors.Is(err, ErrLost) {
				t.Error(object, err)
			}
			if err := try(other, ctx, "l", never); !errors.Is(err, ErrNoMajority) {
				t.Error(object, err)
			}
			c.Change(func() { c.Outage = false })
			time.Sleep(time.Minute)
		}
	})
}

// Close ends the functions first, and waits for them. They can still use the space.
func TestLockClose(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		held, waits := make(chan error), make(chan error)
		go func() {
			held <- s.Lead(t.Context(), "l", func(ctx context.Context, _ Token) error {
				<-ctx.Done()
				time.Sleep(time.Second)
				_, err := s.Counter("n").Add(t.Context(), 1)
				return err
			})
		}()
		time.Sleep(time.Second)
		go func() { waits <- s.Lead(t.Context(), "l", func(context.Context, Token) error { return nil }) }()
		time.Sleep(time.Second)
		closed := make(chan error)
		go func() { closed <- s.Close() }()
		if err := <-waits; !errors.Is(err, errClosed) {
			t.Error(err)
		}
		if err := <-held; err != nil {
			t.Error(err)
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}

// After a suspension, only the wall clock shows that the lease is over.
func TestTermAfterSuspension(t *testing.T) {
	term := newTenure(t.Context(), time.Now().Add(time.Hour))
	if term.Err() != nil {
		t.Fatal(term.Err())
	}
	term.wall.Add(-int64(2 * time.Hour))
	if term.Err() == nil || context.Cause(term) != ErrLost {
		t.Errorf("the context goes on: %v", context.Cause(term))
	}
}

// While one application has filled DataLimit, others coordinate. A job under a lock can make room.
func TestLocksInFullData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t, 1), t.Context()
		c.SetLimit(1 << 20)
		s := c.open()
		openNotes(t, s)
		cache, err := OpenMap[string](ctx, s, "cache")
		for i, size := 0, 1<<18; size > 0 && err == nil; i++ {
			if errors.Is(cache.Put(ctx, fmt.Sprint(i), strings.Repeat("x", size)), ErrFull) {
				size /= 2
			}
		}
		other := c.open()
		nothing := func(context.Context, Token) error { return nil }
		err = errors.Join(err, other.Lead(ctx, "cron", nothing),
			other.Split(ctx, "mail", func(context.Context, Share) error { return nil }))
		openNotes(t, other)
		if err != nil {
			t.Error(err)
		}
		_, newMachine := OpenMachine(ctx, other, "new", newNotes)
		_, newCounter := other.Counter("new").Add(ctx, 1)
		for _, err := range []error{newMachine, newCounter, cache.PutEphemeral(ctx, "here", "")} {
			if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "have reached DataLimit (1 MiB)") {
				t.Error(err)
			}
		}
		err = other.Lock(ctx, "purge", func(ctx context.Context, _ Token) error { return cache.Delete(ctx, "0") })
		err = errors.Join(err, cache.Put(ctx, "new", "fits"))
		if err != nil {
			t.Error(err)
		}
	})
}

// TryLock leaves nothing unknown. If the daemons do not answer, it has not run its function.
func TestTryLockWithoutAnswer(t *testing.T) {
	for _, fault := range []func(*cluster){
		func(c *cluster) { c.Daemons[0].Holds = []frame.NativeType{frame.NativeAnswer} },
		func(c *cluster) { c.Outage = true },
	} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s := c.open()
			must(t, second(s.Counter("n").Add(t.Context(), 1)))
			c.Set(func() { fault(c) })
			err := s.TryLock(t.Context(), "l", func(context.Context, Token) error { return errors.New("it has run") })
			if !errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown) {
				t.Error(err)
			}
		})
	}
}
