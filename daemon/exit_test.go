// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// election has a leader at a, and the next one at b.
type election struct {
	returned time.Time      // when the leader's function has returned
	ended    chan error     // the result of its Lead
	next     chan time.Time // when the next one leads
}

// elect returns when a leads and b waits. After its context ends, the leader works for the time cleanup, and then calls
// last.
func elect(ctx context.Context, a, b *replicated.Space, cleanup time.Duration, last func()) *election {
	e := &election{ended: make(chan error, 1), next: make(chan time.Time, 1)}
	leads := make(chan struct{})
	go func() {
		e.ended <- a.Lead(ctx, "job", func(ctx context.Context, _ replicated.Token) error {
			close(leads)
			<-ctx.Done()
			time.Sleep(cleanup)
			last()
			e.returned = time.Now()
			return nil
		})
	}()
	<-leads
	go func() {
		check(b.Lead(context.Background(), "job", func(context.Context, replicated.Token) error {
			e.next <- time.Now()
			return nil
		}))
	}()
	time.Sleep(time.Second)
	return e
}

// The lead passes as soon as the function has returned, and never before, however the program stops.
func TestUsualShutdown(t *testing.T) {
	for _, c := range []struct {
		name    string
		socket  bool // the space does not come from Daemon.Open
		cancels bool // the context ends
		defers  bool // the program waits for Lead and closes the space, before it closes the daemon
		loses   bool // the ring loses the last member at that time
	}{
		{name: "deferred calls", cancels: true, defers: true},
		{name: "Close at once", cancels: true},
		{name: "Close only"},
		{name: "during a change of the ring", cancels: true, defers: true, loses: true},
		{name: "socket, deferred calls", socket: true, cancels: true, defers: true},
		{name: "socket, Close at once", socket: true, cancels: true},
	} {
		run := func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ever := context.Background()
				ctx, cancel := context.WithCancel(ever)
				defer cancel()
				members := newService(t, "")
				a, b := members.startTrio(ctx)
				other := must(b.Open(ever, ""))
				open := func() *replicated.Space { return must(a.Open(ctx, "")) }
				if c.socket {
					open = func() *replicated.Space { return openAsSocket(ctx, a) }
				}
				s := open()
				defer s.Close()
				soon := 50 * time.Millisecond
				e := elect(ctx, s, other, 2*time.Second, func() {
					if _, err := s.Counter("done").Add(ever, 1); err != nil {
						t.Errorf("STOP: the leader's last write: %v", err)
					}
					if c.loses {
						soon = time.Second
						members.pause("c", 500*time.Millisecond)
						time.Sleep(300 * time.Millisecond)
					}
				})
				if c.cancels {
					cancel()
				}
				if c.defers {
					<-e.ended //nolint:errcheck // only the end counts
					s.Close()
				}
				if err := a.Close(); err != nil {
					t.Error(err)
				}
				closed := time.Now()
				next := <-e.next
				if !c.defers {
					<-e.ended //nolint:errcheck // only the end counts
				}
				if gap := next.Sub(e.returned); gap < 0 || gap > soon {
					t.Errorf("STOP: the next one led %v after the function had returned", gap)
				}
				if stayed := closed.Sub(e.returned); stayed > soon+600*time.Millisecond {
					t.Errorf("STOP: the daemon stayed for %v after the function had returned", stayed)
				}
			})
		}
		t.Run(c.name, run)
		if c.loses { // the daemons' random timers decide whether the change meets the removal of the lock
			for range 20 {
				t.Run(c.name, run)
			}
		}
	}
}

// A function that does not return keeps the daemon for one lease. Its lock then ends with the lease, as after a crash.
func TestDaemonStaysForOneLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		a, b := newService(t, "").startTrio(ctx)
		s := must(a.Open(ctx, ""))
		e := elect(ctx, s, must(b.Open(ctx, "")), time.Minute, func() {})
		begin := time.Now()
		cancel()
		<-a.Done()
		if stayed := time.Since(begin); stayed < defaultLease || stayed > defaultLease+time.Second {
			t.Errorf("STOP: the daemon stayed for %v", stayed)
		}
		synctest.Wait()
		_, err := s.Counter("n").Add(context.Background(), 1)
		if !errors.Is(err, client.ErrClosed) || !errors.Is(err, context.Canceled) {
			t.Errorf("STOP: a call after the end: %v", err)
		}
		if after := (<-e.next).Sub(begin); after < 2*defaultLease-time.Second {
			t.Errorf("STOP: the next one led after %v, before the lease had ended", after)
		}
		<-e.ended //nolint:errcheck // only the end counts
	})
}

// A member that only waits for the lead leaves the line, and its asynchronous updates still take effect.
func TestWaiterStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ever := context.Background()
		ctx, cancel := context.WithCancel(ever)
		a, b := newService(t, "").startTrio(ctx)
		s, other := must(a.Open(ctx, "")), must(b.Open(ctx, ""))
		m := must(replicated.OpenMap[int](ctx, s, "m"))
		const puts = 1000
		check(other.Lead(ever, "job", func(context.Context, replicated.Token) error {
			var work sync.WaitGroup
			work.Go(func() {
				if err := s.Lead(ctx, "job", nil); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			time.Sleep(time.Second)
			for i := range puts {
				check(m.PutAsync(ever, strconv.Itoa(i), i))
			}
			cancel()
			a.Close()
			work.Wait()
			return nil
		}))
		if err := other.TryLead(ever, "job", func(context.Context, replicated.Token) error { return nil }); err != nil {
			t.Errorf("STOP: %v", err)
		}
		all := must(must(replicated.OpenMap[int](ever, other, "m")).All(ever))
		if err := s.Close(); err != nil || len(all) != puts {
			t.Errorf("STOP: %d of %d puts, and Close returns %v", len(all), puts, err)
		}
	})
}

// After a fault of the daemon, no call of its spaces waits for it.
func TestSpaceEndsWithDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		a, _ := newService(t, "").startTrio(ctx)
		s := must(a.Open(ctx, ""))
		m := must(replicated.OpenMap[int](ctx, s, "m"))
		check(m.Put(ctx, "k", 1))
		ended := make(chan error, 3)
		for range 2 { // one leads, and one waits
			go func() {
				err := s.Lead(ctx, "job", func(ctx context.Context, _ replicated.Token) error {
					<-ctx.Done()
					return context.Cause(ctx)
				})
				ended <- err
			}()
		}
		go func() {
			var last error
			for _, err := range m.Watch(ctx) {
				last = err
			}
			ended <- last
		}()
		time.Sleep(time.Second)
		a.host.Stop()
		time.Sleep(time.Millisecond)
		for range cap(ended) {
			select {
			case err := <-ended:
				if !errors.Is(err, errStopped) {
					t.Errorf("STOP: a call has ended with %v", err)
				}
			default:
				t.Error("STOP: a call still waits")
			}
		}
		if _, err := a.Open(ctx, ""); !errors.Is(err, client.ErrClosed) {
			t.Errorf("Open: %v", err)
		}
		if _, err := a.Dial(ctx); !errors.Is(err, client.ErrCouldNotConnect) {
			t.Errorf("Dial: %v", err)
		}
		if v, err := m.Peek("k"); v != 1 || err != nil {
			t.Errorf("Peek: %v, %v", v, err)
		}
		s.Close()
	})
}
