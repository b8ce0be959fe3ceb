// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/evensongtest"
	"evensong/replicated"
)

// The next holder begins after the context of a broken holder has ended, also if that holder is cut off.
func TestBreak(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			c := evensongtest.Config{Seed: seed}.Start(t, "a", "b", "c")
			a, b, ctx := c.Open("a", "demo"), c.Open("b", "demo"), t.Context()
			var programs sync.WaitGroup
			defer programs.Wait()
			err := a.Lock(ctx, "l", func(held context.Context, first replicated.Token) error {
				programs.Go(func() {
					err := b.Lock(ctx, "l", func(_ context.Context, token replicated.Token) error {
						if !errors.Is(context.Cause(held), replicated.ErrLost) || token <= first {
							t.Errorf("token %d begins beside %d: %v", token, first, context.Cause(held))
						}
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				})
				time.Sleep(time.Second + time.Duration(seed)*100*time.Millisecond)
				limit := 100 * time.Millisecond
				if seed%2 == 1 {
					c.Partition("a", "b c")
					limit = 3 * time.Second
				}
				if err := replicated.Break(ctx, b, "lock:l"); err != nil {
					t.Error(err)
				}
				select {
				case <-held.Done():
				case <-time.After(limit):
					t.Error("the holder continues")
				}
				return nil
			})
			if !errors.Is(err, replicated.ErrLost) {
				t.Error(err)
			}
			c.Heal()
		})
	}
}

// A broken leader campaigns again.
func TestBreakLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := evensongtest.Start(t, "a", "b", "c")
		a, b := c.Open("a", "demo"), c.Open("b", "demo")
		var terms []replicated.Token
		err := a.Lead(t.Context(), "l", func(ctx context.Context, term replicated.Token) error {
			terms = append(terms, term)
			if len(terms) == 1 {
				if err := replicated.Break(t.Context(), b, "lead:l"); err != nil {
					return err
				}
				<-ctx.Done()
			}
			return nil
		})
		if err != nil || len(terms) != 2 || terms[1] <= terms[0] {
			t.Error(terms, err)
		}
	})
}
