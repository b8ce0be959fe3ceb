// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

// A candidacy is a program that leads whenever it can.
type candidacy struct {
	terms        atomic.Int64
	began, ended atomic.Pointer[time.Time] // of its last term
}

// campaign lets a program take part in an election, and gives it time to enter.
func campaign(t *testing.T, s *replicated.Space, name string) *candidacy {
	c := &candidacy{}
	go s.Lead(t.Context(), name, func(ctx context.Context, _ replicated.Token) error { //nolint:errcheck // until the end
		c.terms.Add(1)
		c.began.Store(new(time.Now()))
		<-ctx.Done()
		c.ended.Store(new(time.Now()))
		return nil
	})
	time.Sleep(100 * time.Millisecond)
	return c
}

// A machine is lost with two leaders. Only the one with the short lease is replaced sooner.
func TestShortLeaseOfLostMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		short := replicated.WithLease(time.Second)
		first := []*candidacy{
			campaign(t, c.Open("a", "demo", short), "short"),
			campaign(t, c.Open("a", "demo"), "usual"),
		}
		waiter := c.Open("b", "demo", short)
		next := []*candidacy{campaign(t, waiter, "short"), campaign(t, waiter, "usual")}
		time.Sleep(5 * time.Second)
		if got := waiter.Status(); got.Lease != time.Second || got.Fallback != "" {
			t.Errorf("the status is %+v", got)
		}
		lost := time.Now()
		c.Partition("a")
		time.Sleep(5 * time.Second)
		for i, lease := range []time.Duration{time.Second, 3 * time.Second} {
			if first[i].ended.Load() == nil || next[i].began.Load() == nil {
				t.Fatalf("the lead with a lease of %v has not passed", lease)
			}
			ended, began := first[i].ended.Load().Sub(lost), next[i].began.Load().Sub(lost)
			if ended < lease*3/4 || began <= ended || began > lease*11/10+100*time.Millisecond {
				t.Errorf("lease %v: the leader stops after %v, and the next one begins after %v", lease, ended, began)
			}
		}
	})
}

// A leader with a short lease stays while other daemons fail, when its own daemon crashes, and when the timers grow.
func TestShortLeaseStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		s := c.Open("a", "demo", replicated.WithLease(time.Second))
		leader := campaign(t, s, "l")
		c.Dial("b") // with such a client, the ring waits for its timers if b hangs
		for _, name := range []string{"b", "c"} {
			c.Pause(name)
			c.Resume(name)
			c.Crash(name)
			c.Restart(name)
		}
		c.Crash("a")
		c.net.Lock()
		c.tokenTimeout = time.Second
		c.net.Unlock()
		c.Restart("a")
		time.Sleep(5 * time.Second)
		c.Pause("a")
		time.Sleep(5 * time.Second)
		if got := s.Status().Lease; leader.terms.Load() != 1 || leader.ended.Load() != nil || got < time.Second {
			t.Errorf("%d terms, until %v; the lease is %v", leader.terms.Load(), leader.ended.Load(), got)
		}
	})
}

// A lease of 1 s costs six writes a second, and none while the program needs no session.
func TestCostOfShortLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a", "b", "c")
		s := c.Open("a", "demo", replicated.WithLease(time.Second))
		writes := func() int {
			position := func() int {
				c.net.Lock()
				defer c.net.Unlock()
				return int(c.daemons[0].node.Replica().Len())
			}
			before := position()
			time.Sleep(10 * time.Second)
			return position() - before
		}
		idle := writes()
		campaign(t, s, "l")
		if leading := writes(); idle != 0 || leading < 55 || leading > 65 {
			t.Errorf("%d writes in 10 s without a lock, and %d with one", idle, leading)
		}
	})
}

// Open refuses an option that cannot work.
func TestRefusedOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, "a")
		for _, test := range []struct {
			address string
			option  replicated.Option
			want    string
		}{
			{"", replicated.WithLease(0), "use at least 1s"},
			{"", replicated.WithLease(999 * time.Millisecond), "use at least 1s"},
			{"a:4803", replicated.WithReleaseOnExit(), "a daemon on this machine"},
			{"", replicated.WithReleaseOnExit(), "a daemon in another process"},
			{"", replicated.WithReleaseOnExit(), "the release on exit cannot work: "},
		} {
			_, err := replicated.Open(t.Context(), test.address, "", test.option, replicated.WithClient(c.From("a")))
			isUnsupported := !strings.Contains(test.want, "at least")
			saysWhy := err != nil && strings.Contains(err.Error(), test.want)
			if !saysWhy || errors.Is(err, errors.ErrUnsupported) != isUnsupported {
				t.Errorf("%q: %v, want %q", test.address, err, test.want)
			}
		}
	})
}

func TestStatusHasDefaultLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(t, "a").Open("a", "demo")
		keepLock(t, s, "lock")
		if got := s.Status(); got.Lease != 3*time.Second || got.Fallback != "" {
			t.Errorf("%+v", got)
		}
	})
}
