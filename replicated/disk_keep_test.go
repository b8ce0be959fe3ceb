// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A tape is a store that counts its operations.
type tape struct {
	mark                    string
	open, committed, synced atomic.Int32
	isFull                  atomic.Bool // Apply fails
}

func (p *tape) Resume() (string, error)       { p.open.Store(0); return p.mark, nil }
func (p *tape) Commit(mark string) error      { p.mark = mark; p.committed.Add(p.open.Swap(0)); return nil }
func (p *tape) Sync() error                   { p.synced.Store(p.committed.Load()); return nil }
func (p *tape) Restore(io.Reader) error       { return errors.ErrUnsupported }
func (p *tape) Freeze() func(io.Writer) error { return func(io.Writer) error { return nil } }

func (p *tape) Apply(replicated.Moment, string) (int, error) {
	if p.isFull.Load() {
		return 0, errors.New("disk full")
	}
	return int(p.open.Add(1)), nil
}

// lonely are the Streams of a member without others.
type lonely chan struct{}

func (l lonely) Addr() net.Addr                                 { return &net.UnixAddr{Name: "a"} }
func (l lonely) Close() error                                   { close(l); return nil }
func (l lonely) Accept() (net.Conn, error)                      { <-l; return nil, net.ErrClosed }
func (l lonely) Dial(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }

// A studio has one daemon in virtual time, and a space there.
type studio struct {
	*testing.T
	daemon       *daemon.Daemon
	space        *replicated.Space
	dir, machine string
}

func inStudio(t *testing.T, test func(*studio)) {
	synctest.Test(t, func(t *testing.T) {
		s := &studio{T: t, dir: t.TempDir(), machine: "tape"}
		cfg := daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)}
		s.daemon = testdaemon.New(t).Start(cfg)
		var err error
		s.space, err = s.daemon.Open(t.Context(), "studio")
		s.must(err)
		defer s.space.Close()
		test(s)
	})
}

func (s *studio) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *studio) wantError(err error, text string) {
	s.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		s.Fatalf("got %v, want %q", err, text)
	}
}

// A keeper is a call of KeepDiskMachine for the only member.
type keeper struct {
	copies chan *replicated.DiskObject[string, int]
	ended  chan error
}

// keep passes each configuration through edit.
func (s *studio) keep(ctx context.Context, store *tape, edit func(*replicated.DiskConfig) error) keeper {
	k := keeper{make(chan *replicated.DiskObject[string, int], 100), make(chan error, 1)}
	config := func() (replicated.DiskConfig, error) {
		c := replicated.DiskConfig{Name: "a", Members: []string{"a"}, Streams: make(lonely), Dir: s.dir}
		err := edit(&c)
		return c, err
	}
	opened := func(o *replicated.DiskObject[string, int]) { k.copies <- o }
	go func() { k.ended <- replicated.KeepDiskMachine(ctx, s.space, s.machine, store, config, opened) }()
	return k
}

func keepConfig(*replicated.DiskConfig) error { return nil }

// The copy returns after a stop, after failed openings, and after an error of the configuration.
func TestKeepDiskReopens(t *testing.T) {
	inStudio(t, func(s *studio) {
		store, openings := &tape{}, 0
		ctx, cancel := context.WithTimeout(s.Context(), time.Hour)
		defer cancel()
		k := s.keep(ctx, store, func(*replicated.DiskConfig) error {
			openings++
			if openings == 2 {
				return errors.New("the port is in use")
			}
			return nil
		})
		first := <-k.copies
		store.isFull.Store(true)
		_, err := first.Do(ctx, "kept")
		s.wantError(err, "disk full")
		time.Sleep(21 * time.Second)
		store.isFull.Store(false)
		second := <-k.copies
		_, err = second.Do(ctx, "later")
		s.must(err)
		cancel()
		s.wantError(<-k.ended, "context canceled")
		synced := store.synced.Load()
		if synced != 2 || second.Err() == nil || openings > 12 {
			s.Errorf("after %d openings, %d operations are synced; the copy: %v", openings, synced, second.Err())
		}
	})
}

func TestKeepDiskEnds(t *testing.T) {
	inStudio(t, func(s *studio) {
		s.wantError(<-s.keep(s.Context(), &tape{}, func(*replicated.DiskConfig) error {
			return errors.New("the port is in use")
		}).ended, "the port is in use")
		s.wantError(<-s.keep(s.Context(), &tape{}, func(c *replicated.DiskConfig) error {
			c.Dir = ""
			return nil
		}).ended, "DiskConfig.Dir")
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		s.wantError(<-s.keep(ctx, &tape{mark: replicated.Unmarked}, keepConfig).ended, "deadline exceeded")

		s.machine = "other"
		k := s.keep(s.Context(), &tape{}, keepConfig)
		<-k.copies
		s.must(s.daemon.Close())
		err := <-k.ended
		if !errors.Is(err, client.ErrClosed) {
			s.Errorf("after the end of the daemon, the error is %v", err)
		}
	})
}

// Another cluster takes the daemon's address. Only a new space could use it, so the program must learn of that.
func TestKeepDiskEndsAtOtherData(t *testing.T) {
	s := &studio{T: t, dir: t.TempDir(), machine: "tape"}
	start := func() *daemon.Daemon {
		return testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	}
	own, other := start(), start()
	var at atomic.Pointer[daemon.Daemon]
	at.Store(own)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", at.Load().ListenAddrs()[0].String())
	}
	ctx := testwait.Context(t)
	space, err := replicated.Open(ctx, "127.0.0.1:1", "studio", replicated.WithClient(client.WithDialFunc(dial)))
	s.must(err)
	defer space.Close()
	s.space = space
	k := s.keep(ctx, &tape{}, keepConfig)
	_, err = (<-k.copies).Do(ctx, "kept")
	s.must(err)
	at.Store(other)
	s.must(own.Close())
	if err := <-k.ended; !errors.Is(err, replicated.ErrOtherData) {
		t.Errorf("at other data, the error is %v", err)
	}
	s.wantError(other.Export(ctx, io.Discard, daemon.ExportOptions{}), "no space has data")
}
