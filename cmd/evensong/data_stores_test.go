// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io"
	"regexp"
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
	var members []openingStore
	for _, name := range names {
		members = append(members, beginStore(t, d, &idleStore{}, replicated.DiskConfig{Name: name, Members: names}))
	}
	for _, m := range members {
		m.await()
	}
	if err := members[len(members)-1].space.Close(); err != nil {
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
		{"copies db default", 0, `Copies of "db" is the default`, "a b c", 2},
	} {
		wantStores(t, d, row.args, row.code, row.text)
		testwait.Until(t, func() bool {
			status, err := d.Status(t.Context())
			return err == nil && slices.ContainsFunc(status.DiskMachines, func(m daemon.DiskMachine) bool {
				return strings.Join(m.Roster, " ") == row.roster && m.Copies == row.copies
			})
		}, "the roster and the copies of", row)
	}
}

// wantStores runs a command of "evensong data stores" in the space "shop".
func wantStores(t *testing.T, d *daemon.Daemon, args string, wantCode int, want string) {
	t.Helper()
	command := "data stores " + args + " --space shop -s " + d.ListenAddrs()[0].String()
	code, stdout, text := evensong(strings.Fields(command)...)
	if wantCode == 0 {
		text = stdout
	}
	t.Logf("%s: status %d: %s", args, code, text)
	hasGo := regexp.MustCompile(`[a-z](Machine|Store|Operation)|context |force the`).MatchString(text)
	if code != wantCode || !strings.Contains(text, want) || hasGo {
		t.Fatalf("want status %d and %q, without words for Go programs", wantCode, want)
	}
}

// An openingStore is a member during OpenDiskMachine.
type openingStore struct {
	space *replicated.Space
	await func() *replicated.DiskObject[int, int] // returns when the member has opened
}

// beginStore opens a member of the disk machine "db" in the background.
func beginStore(t *testing.T, d *daemon.Daemon, store replicated.DiskMachine[int, int], config replicated.DiskConfig,
) openingStore {
	ctx, opened := testwait.Context(t), make(chan error, 1)
	s, openErr := d.Open(ctx, "shop")
	streams, listenErr := replicated.ListenTCP("127.0.0.1:0", "")
	if err := errors.Join(openErr, listenErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	config.Streams, config.Dir = streams, t.TempDir()
	var object *replicated.DiskObject[int, int]
	go func() {
		var err error
		object, err = replicated.OpenDiskMachine(ctx, s, "db", store, config)
		opened <- err
	}()
	return openingStore{s, func() *replicated.DiskObject[int, int] {
		if err := <-opened; err != nil {
			t.Fatal(err)
		}
		return object
	}}
}

// A slowStore syncs when its context has ended.
type slowStore struct {
	idleStore
	until context.Context
}

func (s *slowStore) Sync() error {
	<-s.until.Done()
	return nil
}

func awaitStores(t *testing.T, d *daemon.Daemon, n int) {
	testwait.Until(t, func() bool {
		status, err := d.Status(t.Context())
		return err == nil && len(status.DiskMachines) == 1 && len(status.DiskMachines[0].Stores) == n
	}, "the reports of the stores")
}

func TestDataStoresAdopt(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	members := []string{"a", "b", "c"}
	a := beginStore(t, d, &idleStore{"raft"}, replicated.DiskConfig{Name: "a", Members: members, Copies: 1})
	beginStore(t, d, &idleStore{"raft"}, replicated.DiskConfig{Name: "b", Members: members, Copies: 1})
	awaitStores(t, d, 2)
	wantStores(t, d, "adopt db", cli.ExitUsage, "MEMBER")
	wantStores(t, d, "adopt db a --timeout 0", cli.ExitUsage, "use a positive duration")
	wantStores(t, d, "adopt db x --timeout 2s", cli.ExitFailure, `(--timeout): 0 programs with the name "x"`)
	wantStores(t, d, "adopt db a", cli.ExitFailure, `"b" may be newer; adopt that one, move it aside, or add --force`)
	wantStores(t, d, "adopt db a --force", 0, `adopted the store of "a" for "db"`)
	a.await()
	wantStores(t, d, "adopt db a --force", cli.ExitFailure, `delete it with "evensong kv delete --machine"`)
}

func TestDataStoresAdoptOutlastsItsTimeout(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	until, release := context.WithCancel(t.Context())
	a := beginStore(t, d, &slowStore{idleStore{"raft"}, until}, onlyA())
	awaitStores(t, d, 1)
	wantStores(t, d, "adopt db a --timeout 3s", cli.ExitUnknown, `read "evensong status" before you repeat`)
	release()
	a.await()
}

func onlyA() replicated.DiskConfig { return replicated.DiskConfig{Name: "a", Members: []string{"a"}} }

func TestDataStoresSkip(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	wantStores(t, d, "skip db 1", cli.ExitFailure, "no such state machine")
	store := &idleStore{}
	object := beginStore(t, d, store, onlyA()).await()
	_, err := object.Do(testwait.Context(t), 0)
	if err == nil {
		t.Fatal("the store has applied the operation")
	}
	<-object.Done()
	wantStores(t, d, "skip db 0", cli.ExitUsage, `invalid index "0"`)
	wantStores(t, d, "skip db 1-2", cli.ExitUsage, `invalid index "1-2"`)
	wantStores(t, d, "skip db 2", cli.ExitFailure, "the log ends with operation 1")
	wantStores(t, d, "skip db 1", 0, `skipped operation 1 of "db"`)
	wantStores(t, d, "skip db 1", cli.ExitFailure, "already skipped")
	beginStore(t, d, store, onlyA()).await()
}

func TestCommandWordsKeepNames(t *testing.T) {
	const name = `"a\" force the adoption"`
	got := inCommandWords(name + ": force the adoption; " + name)
	if got != name+": add --force; "+name {
		t.Error(got)
	}
}
