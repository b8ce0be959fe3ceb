// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

var loopback = netip.MustParseAddrPort("127.0.0.1:0")

// startDaemonsIn starts three daemons, and returns when they are connected. Each has a Unix socket of its name in a
// directory, if that is not empty.
func startDaemonsIn(t testing.TB, dir string) []*daemon.Daemon {
	t.Helper()
	return startEdited(t, dir, func(*setup.Config) {})
}

// startEdited also lets edit change the settings that daemon.Config does not have.
func startEdited(t testing.TB, dir string, edit func(*setup.Config)) []*daemon.Daemon {
	t.Helper()
	names := []string{"a", "b", "c"}
	return testdaemon.OnSockets(t).StartAll(names, func(c *daemon.Config) {
		c.Voters = names
		if dir != "" {
			c.Unix = []string{filepath.Join(dir, c.Name)}
		}
	}, edit)
}

// A daemon leaves while programs update. No update is lost, and none counts twice.
func TestDaemonLeaves(t *testing.T) {
	t.Parallel() // it waits for seconds
	daemons := startDaemonsIn(t, "")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var updates [4]atomic.Int64 // of each program
	var seen sync.Map
	var work sync.WaitGroup
	stop := make(chan struct{})
	var spaces []*replicated.Space
	var dials [4]atomic.Int64 // of each program, at its first daemon
	for i := range updates {
		first := daemons[i%3].ListenAddrs()[0].String()
		dial := client.WithDialFunc(func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == first {
				dials[i].Add(1)
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		})
		s, err := replicated.Open(ctx, first, "", replicated.WithClient(dial, client.WithName(fmt.Sprint("p", i))))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		spaces = append(spaces, s)
		work.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				n, err := s.Counter("n").Add(ctx, 1)
				if err != nil {
					t.Error(err)
					return
				}
				if _, twice := seen.LoadOrStore(n, true); twice {
					t.Errorf("two updates made the counter %d", n)
				}
				updates[i].Add(1)
			}
		})
	}
	more := func() { // updates of each program
		for i := range updates {
			end := updates[i].Load() + 50
			testwait.Until(t, func() bool { return updates[i].Load() >= end || t.Failed() }, "50 more updates of program ", i)
		}
	}
	more()
	daemons[2].Close()
	more()
	close(stop)
	work.Wait()
	var all int64
	for i := range updates {
		all += updates[i].Load()
	}
	for _, s := range spaces {
		if n, err := s.Counter("n").Get(ctx); n != all || err != nil {
			t.Errorf("the counter is %d (%v) after %d updates", n, err, all)
		}
	}
	daemons[1].Close()
	testwait.Until(t, func() bool { return !spaces[0].Status().Majority }, "the loss of the majority")
	dials[0].Store(0)
	began := time.Now()
	if _, err := spaces[0].Counter("n").Add(ctx, 1); !errors.Is(err, replicated.ErrNoMajority) {
		t.Error(err)
	}
	// The daemon logs each attempt, because the program's own session has the name.
	if n, took := dials[0].Load(), time.Since(began); n > 2+int64(took/time.Second) {
		t.Errorf("the program has dialed its own daemon %d times in %v", n, took)
	}
}

// A daemon in the program's own process cannot report its end, with or without a socket. A short lease works there.
func TestTermsAtEmbeddedDaemon(t *testing.T) {
	dir := testcluster.ShortDir(t)
	d := startDaemonsIn(t, dir)[0]
	_, inMemory := d.Open(t.Context(), "", replicated.WithReleaseOnExit())
	_, atSocket := replicated.Open(t.Context(), "unix:"+filepath.Join(dir, "a"), "", replicated.WithReleaseOnExit())
	if !errors.Is(inMemory, errors.ErrUnsupported) || !errors.Is(atSocket, errors.ErrUnsupported) {
		t.Errorf("in memory: %v; at a socket: %v", inMemory, atSocket)
	}
	s, err := d.Open(t.Context(), "", replicated.WithLease(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got := s.Status(); got.Lease < 2*testwait.TokenTimeout || got.Fallback != "" {
		t.Errorf("with slow timers, the status is %+v", got)
	}
}
