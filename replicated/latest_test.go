// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// Reads with and without WithLatest see each update that another program has made before.
func TestWithLatest(t *testing.T) {
	t.Parallel() // it waits
	t.Run("TCP", func(t *testing.T) {
		daemons := startDaemonsIn(t, "")
		testLatest(t, daemons, false, dialing(func(i int) string { return daemons[i].ListenAddrs()[0].String() }))
	})
	t.Run("Unix", func(t *testing.T) { // with the memory of the daemon, if the system has that
		dir := testcluster.ShortDir(t)
		daemons := startDaemonsIn(t, dir)
		address := func(i int) string { return "unix:" + filepath.Join(dir, string(rune('a'+i))) }
		testLatest(t, daemons, runtime.GOOS == "linux", dialing(address))
	})
	for name, loop := range map[string]host.LoopKind{"embedded": host.LoopAuto, "embedded, portable": host.LoopPortable} {
		t.Run(name, func(t *testing.T) {
			daemons := startEdited(t, "", func(c *setup.Config) { c.Loop = loop })
			testLatest(t, daemons, true, func(ctx context.Context, i int, opts ...replicated.Option) (
				*replicated.Space, error) {
				return daemons[i].Open(ctx, "", opts...)
			})
		})
	}
}

// An opener opens a space at the daemon with an index.
type opener func(ctx context.Context, i int, opts ...replicated.Option) (*replicated.Space, error)

func dialing(address func(i int) string) opener {
	return func(ctx context.Context, i int, opts ...replicated.Option) (*replicated.Space, error) {
		return replicated.Open(ctx, address(i), "", opts...)
	}
}

// testLatest also demands reads without a message, if the program is nearby.
func testLatest(t *testing.T, daemons []*daemon.Daemon, nearby bool, openSpace opener) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func(i int, opts ...replicated.Option) (*replicated.Space, *replicated.Map[string]) {
		s, err := openSpace(ctx, i, opts...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		m, err := replicated.OpenMap[string](ctx, s, "m")
		if err != nil {
			t.Fatal(err)
		}
		return s, m
	}
	other, writer := open(0)
	s, reader := open(1, replicated.WithLatest())
	plain, asker := open(2)
	for i := range 300 {
		want := strconv.Itoa(i)
		if err := writer.Put(ctx, "k", want); err != nil {
			t.Fatal(err)
		}
		if got, err := reader.Get(ctx, "k"); got != want || err != nil {
			t.Fatalf("DATA-10: got %q, %v, want %q", got, err, want)
		}
		got, err := asker.Get(ctx, "k")
		if got != want || err != nil {
			t.Fatalf("DATA-2: got %q, %v, want %q", got, err, want)
		}
	}
	testwait.Until(t, func() bool {
		_, err := asker.Get(ctx, "k")
		return err == nil && replicated.HasGoal(plain, asker) == nearby
	}, "a quorum read with the page, if the daemon is local")
	for range 100 {
		want, err := other.Counter("n").Add(ctx, 1)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := s.Counter("n").Get(ctx); n != want || err != nil {
			t.Fatalf("DATA-10: the counter is %d, %v, want %d", n, err, want)
		}
	}
	// With the page, the copy is new enough even after an update that the program never hears of.
	for nearby {
		if _, err := reader.Get(ctx, "k"); err != nil { // it asks the daemon, if the lease has ended
			t.Fatal(err)
		}
		if _, err := other.Counter("n").Add(ctx, 1); err != nil {
			t.Fatal(err)
		}
		nearby = !replicated.IsLatest(s, reader)
	}

	for _, i := range []int{0, 2} { // the daemon of the reader stays without a majority
		if err := daemons[i].Close(); err != nil {
			t.Fatal(err)
		}
	}
	// The lease must end within this time. A slow machine only adds time, and cannot renew the lease.
	soon, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	for soon.Err() == nil { // until the lease has ended
		_, err := reader.Get(soon, "k")
		if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, replicated.ErrNoMajority) {
			t.Errorf("without a majority: %v", err)
		}
		time.Sleep(time.Millisecond)
	}
	late, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if v, err := reader.Get(late, "k"); err == nil {
		t.Errorf("without a majority: %q", v)
	}
}

// After a restart of its daemon, a program comes back from the other one, and reads by the page again.
func TestLatestReturns(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("It needs the shared page of Linux.")
	}
	t.Parallel()
	ctx := testwait.Context(t)
	socket := filepath.Join(testcluster.ShortDir(t), "local")
	fixture := testdaemon.OnSockets(t)
	start := func(cfg daemon.Config) *daemon.Daemon {
		cfg.Voters = []string{"a", "b"} // only the first one votes
		return fixture.Start(cfg)
	}
	other := start(daemon.Config{Name: "a"})
	cfg := daemon.Config{Name: "b", Peers: []netip.AddrPort{other.Addr()}, Unix: []string{socket}}
	cfg.Listen = []netip.AddrPort{}
	local := start(cfg)
	s, err := replicated.Open(ctx, "unix:"+socket, "", replicated.WithLatest())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	m, err := replicated.OpenMap[int](ctx, s, "m")
	if err != nil {
		t.Fatal(err)
	}
	readsLocally := func() bool {
		_, err := m.Get(ctx, "k")
		return errors.Is(err, replicated.ErrNotFound) && replicated.IsLatest(s, m)
	}
	testwait.Until(t, readsLocally, "a read by the page")
	local.Close()
	testwait.Until(t, func() bool { return m.Put(ctx, "other", 1) == nil }, "a put at the other daemon")
	start(cfg)
	testwait.Until(t, readsLocally, "a read by the new page")
}
