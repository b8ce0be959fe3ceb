// SPDX-License-Identifier: Apache-2.0

//go:build unix

package replicated_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// A waiting program keeps only its own entry, also after a handover.
func TestWaitersCopyOwnEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testdaemon.New(t).Start(daemon.Config{Voters: []string{"d"}})
		work := func(ctx context.Context, _ replicated.Token) error {
			<-ctx.Done()
			return nil
		}
		var spaces []*replicated.Space
		for i := range 8 {
			s, err := d.Open(t.Context(), "", replicated.WithName(fmt.Sprint(i)))
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			spaces = append(spaces, s)
			go func() { _ = s.Lock(t.Context(), "l", work) }()
			go func() { _ = s.Lead(t.Context(), "e", work) }()
			time.Sleep(time.Second)
		}
		err := spaces[7].HandOver(t.Context(), "e", "5")
		if err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
		for i, s := range spaces {
			if replicated.Tickets(s) != 2 {
				t.Errorf("program %d keeps %d entries, want its own 2", i, replicated.Tickets(s))
			}
		}
	})
}

// BenchmarkWaitingSessions reports the CPU time of a daemon and its programs, from the first call of Lock until all
// waiters are served. Each waiter has its own session, and all stand in line before the first one gets the lock.
func BenchmarkWaitingSessions(b *testing.B) {
	for _, n := range []int{300, 3000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			d := testdaemon.OnSockets(b).WithDefaultTimers().Start(daemon.Config{Voters: []string{"d"}})
			spaces := make([]*replicated.Space, 1+n)
			for i := range spaces {
				s, err := replicated.Open(b.Context(), d.ListenAddrs()[0].String(), "")
				if err != nil {
					b.Fatal(err)
				}
				defer s.Close()
				spaces[i] = s
			}
			var spent time.Duration
			for b.Loop() {
				spent += serveWaiters(b, spaces[0], spaces[1:])
			}
			b.ReportMetric(spent.Seconds()/float64(b.N), "cpu-s/op")
			b.ReportMetric(0, "ns/op") // it includes the wait for locks in new data
		})
	}
}

func serveWaiters(b *testing.B, holder *replicated.Space, waiters []*replicated.Space) time.Duration {
	var last atomic.Int64
	wait := func(s *replicated.Space) {
		err := s.Lock(b.Context(), "l", func(_ context.Context, token replicated.Token) error {
			if last.Swap(int64(token)) >= int64(token) {
				return fmt.Errorf("token %d is out of order", token)
			}
			return nil
		})
		if err != nil {
			b.Error(err)
		}
	}
	var work sync.WaitGroup
	var began time.Duration
	err := holder.Lock(b.Context(), "l", func(ctx context.Context, _ replicated.Token) error {
		began = processTime(b)
		for _, s := range waiters {
			work.Go(func() { wait(s) })
		}
		for _, s := range waiters {
			for replicated.Tickets(s) == 0 && ctx.Err() == nil && !b.Failed() {
				time.Sleep(time.Millisecond)
			}
		}
		return nil
	})
	work.Wait()
	if err != nil {
		b.Error(err)
	}
	return processTime(b) - began
}

func processTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	if err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
