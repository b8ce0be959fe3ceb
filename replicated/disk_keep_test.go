// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A keeper is a call of KeepDiskMachine for the only member.
type keeper struct {
	copies chan *replicated.DiskObject[row, int]
	ended  chan error
}

// keep passes each configuration through edit.
func (s *studio) keep(ctx context.Context, space *replicated.Space, store *tape,
	edit func(*replicated.DiskConfig) error,
) keeper {
	k := keeper{make(chan *replicated.DiskObject[row, int], 100), make(chan error, 1)}
	config := func() (replicated.DiskConfig, error) {
		c := s.config("a", "a")
		c.Members = c.Members[:1]
		err := edit(&c)
		return c, err
	}
	opened := func(o *replicated.DiskObject[row, int]) { k.copies <- o }
	go func() { k.ended <- replicated.KeepDiskMachine(ctx, space, s.machine, store, config, opened) }()
	return k
}

func keepConfig(*replicated.DiskConfig) error { return nil }

// The copy returns after a stop, after failed openings, and after an error of the configuration.
func TestKeepDiskReopens(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		store, openings := &tape{}, 0
		ctx, cancel := context.WithTimeout(s.Context(), time.Hour)
		defer cancel()
		k := s.keep(ctx, s.space(), store, func(*replicated.DiskConfig) error {
			openings++
			if openings == 2 {
				return errors.New("the port is in use")
			}
			return nil
		})
		first := <-k.copies
		store.edit(func(t *tapeState) { t.onApply = func(row) error { return errors.New("disk full") } })
		_, err := first.Do(ctx, row{"kept"})
		s.wantError(err, "disk full")
		time.Sleep(21 * time.Second)
		store.edit(func(t *tapeState) { t.onApply = nil })
		second := <-k.copies
		_, err = second.Do(ctx, row{"later"})
		s.must(err)
		cancel()
		s.wantError(<-k.ended, "context canceled")
		synced := store.state().synced.Texts
		if len(synced) != 2 || second.Err() == nil || openings > 12 {
			s.Errorf("after %d openings, the store has synced %q; the copy: %v", openings, synced, second.Err())
		}
	})
}

func TestKeepDiskEnds(t *testing.T) {
	inStudio(t, daemon.Config{}, func(s *studio) {
		space := s.space()
		s.wantError(<-s.keep(s.Context(), space, &tape{}, func(*replicated.DiskConfig) error {
			return errors.New("the port is in use")
		}).ended, "the port is in use")
		s.wantError(<-s.keep(s.Context(), space, &tape{}, func(c *replicated.DiskConfig) error {
			c.Dir = ""
			return nil
		}).ended, "DiskConfig.Dir")
		waiting := tapeOf(reel{Mark: replicated.Unmarked})
		s.wantError(<-s.keep(s.within(time.Minute), space, waiting, keepConfig).ended, "deadline exceeded")

		s.machine = "other"
		k := s.keep(s.Context(), space, &tape{}, keepConfig)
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
	s := &studio{T: t, dir: t.TempDir(), machine: "tape", logBytes: 4 << 10}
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
	k := s.keep(ctx, space, &tape{}, keepConfig)
	_, err = (<-k.copies).Do(ctx, row{"kept"})
	s.must(err)
	at.Store(other)
	s.must(own.Close())
	if err := <-k.ended; !errors.Is(err, replicated.ErrOtherData) {
		t.Errorf("at other data, the error is %v", err)
	}
	s.wantError(other.Export(ctx, io.Discard, daemon.ExportOptions{}), "no space has data")
}
