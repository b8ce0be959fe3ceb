// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// A row is an operation of a tape.
type row struct {
	Text string
}

// A reel is the content of a tape.
type reel struct {
	Mark  string
	Texts []string
}

// A tape is a store whose state is the list of its operations.
type tape struct {
	mu sync.Mutex
	tapeState
}

type tapeState struct {
	open              []string
	committed, synced reel
	writes, restores  int
	version, inForce  int

	bias             int                   // added to results
	onApply          func(row) error       // these run without the lock
	onSync, onCommit func()                //
	onRestore        func(io.Reader) error // replaces Restore
}

func tapeOf(r reel) *tape { return &tape{tapeState: tapeState{committed: r, synced: r}} }

func (p *tape) edit(f func(*tapeState)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(&p.tapeState)
}

func (p *tape) state() (s tapeState) {
	p.edit(func(now *tapeState) { s = *now })
	s.committed.Texts = slices.Clip(s.committed.Texts)
	return s
}

func (p *tape) Version() int { return p.state().version }

func (p *tape) Resume() (string, error) {
	p.edit(func(s *tapeState) { s.open = nil })
	return p.state().committed.Mark, nil
}

func (p *tape) Apply(at replicated.Moment, r row) (place int, err error) {
	if hook := p.state().onApply; hook != nil {
		err = hook(r)
	}
	p.edit(func(s *tapeState) {
		place, s.inForce = len(s.committed.Texts)+len(s.open)+s.bias, at.Version
		s.open = append(s.open, r.Text[:min(len(r.Text), 8)])
	})
	return place, err
}

func (p *tape) Commit(mark string) error {
	if hook := p.state().onCommit; hook != nil {
		hook()
	}
	p.edit(func(s *tapeState) {
		s.committed, s.open = reel{mark, append(s.committed.Texts, s.open...)}, nil
		s.writes++
	})
	return nil
}

func (p *tape) Sync() error {
	before := p.state()
	if before.onSync != nil {
		before.onSync()
	}
	p.edit(func(s *tapeState) { s.synced = before.committed })
	return nil
}

func (p *tape) Freeze() func(io.Writer) error {
	frozen := p.state().committed
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }
}

func (p *tape) Restore(r io.Reader) error {
	p.edit(func(s *tapeState) { s.restores++ })
	if hook := p.state().onRestore; hook != nil {
		return hook(r)
	}
	var next reel
	err := json.NewDecoder(r).Decode(&next)
	if err == nil {
		p.edit(func(s *tapeState) { s.committed, s.writes = next, s.writes+1 })
	}
	return err
}

// A studio has one daemon in virtual time, and the members a, b and c of a disk machine.
type studio struct {
	*testing.T
	daemon   *daemon.Daemon
	operator *replicated.Space
	dir      string
	fixture  *testdaemon.Fixture
	machine  string
	logBytes int
	options  []replicated.Option
}

func inStudio(t *testing.T, cfg daemon.Config, test func(*studio)) {
	inStudioAt(t, t.TempDir(), cfg, test)
}

// inStudioAt is inStudio with a directory that may have the files of the daemon and the members.
func inStudioAt(t *testing.T, dir string, cfg daemon.Config, test func(*studio)) {
	synctest.Test(t, func(t *testing.T) {
		s := &studio{T: t, dir: dir, machine: "tape", logBytes: 4 << 10, fixture: testdaemon.New(t)}
		cfg.StateDir, cfg.Voters = filepath.Join(s.dir, "daemon"), []string{"d"}
		cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
		s.daemon = s.fixture.Start(cfg)
		s.operator = s.space()
		test(s)
	})
}

func (s *studio) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *studio) wantError(err error, texts ...string) {
	s.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			s.Fatalf("got %v, want %q", err, text)
		}
	}
}

// within returns a context with a timeout.
func (s *studio) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), d)
	s.Cleanup(cancel)
	return ctx
}

func (s *studio) space() *replicated.Space {
	s.Helper()
	space, err := s.daemon.Open(s.Context(), "studio", s.options...)
	s.must(err)
	s.Cleanup(func() { _ = space.Close() })
	return space
}

func (s *studio) config(name, address string) replicated.DiskConfig {
	return replicated.DiskConfig{Name: name, Members: []string{"a", "b", "c"}, Streams: s.fixture.Streams(address),
		Dir: filepath.Join(s.dir, name), LogBytes: s.logBytes}
}

// A player is a call of OpenDiskMachine.
type player struct {
	*replicated.DiskObject[row, int]
	tape   *tape
	space  *replicated.Space
	err    error
	opened chan struct{}
}

// begin opens a member in the background, with a timeout of a minute.
func (s *studio) begin(name string, store *tape) *player {
	return s.beginWith(s.config(name, name), store)
}

func (s *studio) beginWith(cfg replicated.DiskConfig, store *tape) *player {
	p := &player{tape: store, opened: make(chan struct{})}
	ctx, machine := s.within(time.Minute), s.machine
	p.space = s.space()
	go func() {
		defer close(p.opened)
		p.DiskObject, p.err = replicated.OpenDiskMachine(ctx, p.space, machine, store, cfg)
	}()
	return p
}

func (p *player) outcome() error {
	<-p.opened
	return p.err
}

func (s *studio) open(name string, store *tape) *player {
	s.Helper()
	p := s.begin(name, store)
	s.must(p.outcome())
	return p
}

// openAll opens the three members together. Missing stores are empty.
func (s *studio) openAll(stores ...*tape) (a, b, c *player) {
	s.Helper()
	stores = append(stores, &tape{}, &tape{}, &tape{})
	a = s.begin("a", stores[0])
	b = s.begin("b", stores[1])
	c = s.begin("c", stores[2])
	s.must(cmp.Or(a.outcome(), b.outcome(), c.outcome()))
	return a, b, c
}

func (s *studio) stop(players ...*player) {
	s.Helper()
	for _, p := range players {
		s.must(p.Close())
	}
	time.Sleep(100 * time.Millisecond) // the entries go in the background
}

// hang returns a call that blocks until release. A failed test releases it too, because closing a space waits for it.
func (s *studio) hang() (block, release func()) {
	ctx, cancel := context.WithCancel(s.Context())
	return func() { <-ctx.Done() }, cancel
}

// write performs operations of 200 bytes, so that 20 of them fill the log.
func (s *studio) write(p *player, n int) {
	s.Helper()
	for range n {
		_, err := p.Do(s.Context(), row{time.Now().Format(".999999") + strings.Repeat("x", 100)})
		s.must(err)
		time.Sleep(time.Millisecond)
	}
}

// wantEqual checks that all stores have the same n operations.
func (s *studio) wantEqual(n int, players ...*player) {
	s.Helper()
	for _, p := range players {
		s.must(p.Latest(s.Context()))
		got := p.tape.state().committed.Texts
		if len(got) != n || !slices.Equal(got, players[0].tape.state().committed.Texts) {
			s.Fatalf("a store has %d operations, want the same %d in all", len(got), n)
		}
	}
}

// wantRefusal checks that a member is refused with a remedy, and that its store stays untouched.
func (s *studio) wantRefusal(name string, store *tape, reason string) {
	s.Helper()
	before := store.state().writes
	err := s.begin(name, store).outcome()
	s.wantError(err, reason, "move this store aside")
	if store.state().writes != before || !errors.Is(err, replicated.ErrRefused) {
		s.Fatalf("FOREIGN: a refused store has changed, or the error is no ErrRefused: %v", err)
	}
}

// wantProblem checks that the daemon's status has a text, or with a leading "!" that it lacks the text.
func (s *studio) wantProblem(text string) {
	s.Helper()
	time.Sleep(3 * time.Second)
	status, err := s.daemon.Status(s.Context())
	s.must(err)
	text, isAbsent := strings.CutPrefix(text, "!")
	if strings.Contains(strings.Join(status.Problems, "\n"), text) == isAbsent {
		s.Fatalf("the problems are %q; absent: %v, text: %q", status.Problems, isAbsent, text)
	}
}
