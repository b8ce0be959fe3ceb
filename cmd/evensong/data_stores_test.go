// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// An idleStore is an empty store that meets no operation and no transfer.
type idleStore struct{ mark string }

func (s *idleStore) Resume() (string, error)                 { return s.mark, nil }
func (*idleStore) Apply(replicated.Moment, int) (int, error) { return 0, errors.ErrUnsupported }
func (s *idleStore) Commit(mark string) error                { s.mark = mark; return nil }
func (*idleStore) Sync() error                               { return nil }
func (*idleStore) Restore(io.Reader) error                   { return errors.ErrUnsupported }

func (*idleStore) Freeze() func(io.Writer) error {
	return func(io.Writer) error { return errors.ErrUnsupported }
}

// openIdleStores begins the disk machine "db" in the space "shop". It stops the last member again.
func openIdleStores(t *testing.T, d *daemon.Daemon, names ...string) {
	ctx, results := testwait.Context(t), make(chan error, len(names))
	var space *replicated.Space
	for _, name := range names {
		s, openErr := d.Open(ctx, "shop")
		streams, listenErr := replicated.ListenTCP("127.0.0.1:0", "")
		if err := errors.Join(openErr, listenErr); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		space = s
		config := replicated.DiskConfig{Name: name, Members: names, Streams: streams, Dir: t.TempDir()}
		go func() {
			_, err := replicated.OpenDiskMachine(ctx, s, "db", &idleStore{}, config)
			results <- err
		}()
	}
	for range names {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}
	if err := space.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestDataStores(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	openIdleStores(t, d, "a", "b", "c", "d")
	for _, row := range []struct {
		args   string
		code   int
		text   string
		roster string // afterwards
		copies int
	}{
		{"remove other d", cli.ExitFailure, "no such state machine", "a b c d", 3},
		{"copies other 1", cli.ExitFailure, "no such state machine", "a b c d", 3},
		{"remove db x", cli.ExitFailure, `no such member; its members are ["a", "b", "c", "d"]`, "a b c d", 3},
		{"copies db two", cli.ExitUsage, `invalid number of copies "two"`, "a b c d", 3},
		{"copies db 0", cli.ExitUsage, `invalid number of copies "0"`, "a b c d", 3},
		{"remove db d", 0, `removed "d" from the roster of "db"`, "a b c", 2},
		{"copies db 4", cli.ExitFailure, "use 1 to 3 copies, and not 4", "a b c", 2},
		{"copies db 3", 0, `Copies of "db" is 3`, "a b c", 3},
	} {
		command := "data stores " + row.args + " --space shop -s " + d.ListenAddrs()[0].String()
		code, stdout, text := evensong(strings.Fields(command)...)
		if row.code == 0 {
			text = stdout
		}
		if code != row.code || !strings.Contains(text, row.text) {
			t.Fatalf("%s: got status %d and %q, want %d and %q", row.args, code, text, row.code, row.text)
		}
		testwait.Until(t, func() bool {
			status, err := d.Status(t.Context())
			return err == nil && slices.ContainsFunc(status.DiskMachines, func(m daemon.DiskMachine) bool {
				return strings.Join(m.Roster, " ") == row.roster && m.Copies == row.copies
			})
		}, "the roster and the copies of", row)
	}
}
