// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/server/setup"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// service has members with names of one letter, and with state directories. It is for a test in synctest.Test.
type service struct {
	t       *testing.T
	net     transport.Mem
	dir     string
	members map[string]*Daemon
}

// newService starts a member for each letter.
func newService(t *testing.T, names string) *service {
	s := &service{t: t, dir: t.TempDir(), members: map[string]*Daemon{}}
	t.Cleanup(func() {
		for name := range s.members {
			s.stop(name)
		}
		time.Sleep(time.Second) // the clock stops with the test, and the budget's sweep may still sleep then
	})
	for name := range strings.SplitSeq(names, "") {
		s.start(name, names)
	}
	return s
}

func letterAddr(letter byte) netip.AddrPort {
	return netip.AddrPortFrom(loopback.Addr(), uint16(letter))
}

// start starts or restarts a member. Each letter of voters is a voter and a peer.
func (s *service) start(name, voters string) *Daemon {
	s.stop(name)
	cfg := Config{Name: name, Bind: letterAddr(name[0]), StateDir: filepath.Join(s.dir, name), MaxProcs: -1}
	cfg.Voters = strings.Split(voters, "")
	for _, letter := range []byte(voters) {
		cfg.Peers = append(cfg.Peers, letterAddr(letter))
	}
	ctx := setup.WithEdit(context.Background(), func(c *setup.Config) { c.Conn = must(s.net.Open(cfg.Bind)) })
	s.members[name] = must(Start(ctx, cfg))
	return s.members[name]
}

func (s *service) stop(names ...string) {
	for _, name := range names {
		if s.members[name] != nil {
			s.members[name].Close()
			delete(s.members, name)
		}
	}
}

// add adds to a counter at a member, and checks the sum.
func (s *service) add(name string, n, want int64) {
	s.t.Helper()
	space, err := s.members[name].Open(testwait.Context(s.t), "shop")
	s.check(err)
	defer space.Close()
	got, err := space.Counter("n").Add(testwait.Context(s.t), n)
	if err != nil || got != want {
		s.t.Fatalf("DATA: the counter at %s is %d, want %d: %v", name, got, want, err)
	}
}

func (s *service) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal("CALL: ", err)
	}
}

// wantVoters checks the voters at a member, without waiting. A capital letter is a voter that is not complete.
func (s *service) wantVoters(name, want string) {
	s.t.Helper()
	got := ""
	for _, v := range must(s.members[name].Status(s.t.Context())).Voters {
		if !v.Complete {
			v.Name = strings.ToUpper(v.Name)
		}
		got += v.Name
	}
	if got != want {
		s.t.Fatalf("VOTERS: %s has the voters %s, want %s", name, got, want)
	}
}

func (s *service) awaitComplete(name string) {
	testwait.Until(s.t, func() bool { return must(s.members[name].Status(s.t.Context())).Complete }, name, " is complete")
}

// wantError checks that err has all parts, and advises neither a flag nor a command.
func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) || commandAdvice(err.Error()) != "" {
			t.Errorf("ERROR: got %v, want an error with %q", err, part)
		}
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// defaultLog collects the lines of slog.Default.
type defaultLog struct {
	sync.Mutex
	lines strings.Builder
}

func captureLog(t *testing.T) *defaultLog {
	l, old := &defaultLog{}, log.Writer()
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(old) })
	return l
}

func (l *defaultLog) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.lines.Write(b)
}

// take returns the lines since the last call.
func (l *defaultLog) take() string {
	synctest.Wait()
	l.Lock()
	defer l.Unlock()
	defer l.lines.Reset()
	return l.lines.String()
}

// A cluster grows to five, while its members restart with both lists. Then it survives two failures.
func TestGrow(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		s.check(s.start("d", "abcde").AddVoter(testwait.Context(t), "d"))
		s.wantVoters("d", "abcd")
		s.start("a", "abcde")
		s.awaitComplete("a")
		s.start("b", "abc")
		s.start("e", "abcde")
		s.check(s.members["b"].AddVoter(testwait.Context(t), "e"))
		s.check(s.members["c"].AddVoter(testwait.Context(t), "e"))
		s.awaitComplete("b")
		s.stop("a", "c")
		s.add("e", 1, 2)
		s.wantVoters("e", "AbCde")
	})
}

// A dead member is replaced under its own name, and then by another one.
func TestReplace(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		a, ctx := s.members["a"], testwait.Context(t)
		s.stop("c")
		s.dir = t.TempDir()
		s.start("c", "abc")
		s.check(a.AddVoter(ctx, "c"))
		s.wantVoters("a", "abc")

		s.stop("c")
		s.check(a.RemoveVoter(ctx, "c"))
		s.wantVoters("a", "ab")
		s.start("d", "abd")
		s.check(a.AddVoter(ctx, "d"))
		s.stop("a")
		s.add("d", 1, 2)
		voters := must(s.members["b"].Voters(ctx))
		if fmt.Sprint(voters) != "[{a false false} {b true true} {d true true}]" {
			t.Errorf("VOTERS: %v", voters)
		}
	})
}

func TestVoterMistakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		a, ctx := s.members["a"], testwait.Context(t)
		wantError(t, a.AddVoter(ctx, ""), "the name is empty")
		err := a.AddVoter(ctx, "x")
		wantError(t, err, `add the voter "x"`, "not connected")
		if ctx.Err() != nil {
			t.Fatal("ERROR: a wrong name has waited as long as the context")
		}
		err = a.RemoveVoter(ctx, "x")
		if !errors.Is(err, ErrNotVoter) {
			t.Errorf("ERROR: %v", err)
		}
		s.add("a", 1, 1)
		s.stop("b", "c")
		time.Sleep(time.Second)
		err = a.RemoveVoter(within(t, 10*time.Second), "c")
		wantError(t, err, "deadline exceeded", "start b, c", "Daemon.Recover")
		_, err = a.Open(within(t, 10*time.Second), "shop")
		wantError(t, err, "Daemon.Recover")
		s.stop("a")
		_, err = a.Voters(ctx)
		if !errors.Is(err, client.ErrClosed) {
			t.Errorf("ERROR: after Close: %v", err)
		}
	})
}

// A list that differs is reported at the start, also without a Logger and without a majority.
func TestVotersDiffer(t *testing.T) {
	lines := captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		s.add("a", 1, 1)
		differs := func(name, want string) {
			t.Helper()
			got, status := lines.take(), must(s.members[name].Status(t.Context()))
			isLogged := strings.Count(got, "\n") == 1 && strings.Contains(got, want) && commandAdvice(got) == ""
			isListed := strings.Contains(fmt.Sprint(status.Problems), "Daemon.AddVoter for d")
			if want == "" {
				isLogged = got != ""
			}
			if isLogged != (want != "") || status.VotersDiffer != isLogged || isListed != isLogged {
				t.Fatalf("REPORT: %s has logged %q, and has the status %+v", name, got, status)
			}
		}
		differs("a", "")
		s.start("d", "abcd")
		s.awaitComplete("d")
		differs("d", `Daemon.AddVoter and Daemon.RemoveVoter, or correct Config.Voters voters="a b c" listed="a b c d" proc=d`)
		s.stop("a", "b", "c", "d")
		s.start("a", "abcd")
		differs("a", "proc=a")
		s.start("b", "abc")
		s.add("a", 1, 2)
		differs("b", "")
		s.check(s.start("d", "abcd").AddVoter(testwait.Context(t), "d"))
		time.Sleep(time.Second)
		if !strings.Contains(lines.take(), `voters="a b c d" listed="a b c" proc=b`) {
			t.Error("REPORT: b keeps its old list in silence")
		}
		differs("a", "")
	})
}

// The first of two hosts burns.
func TestRecoverSecondHost(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "ab")
		s.add("b", 1, 1)
		s.awaitComplete("b")
		ctx := testwait.Context(t)
		wantError(t, s.members["b"].Recover(ctx, Recovery{}), "set either From")

		// A member that has just started is alone, although its cluster works.
		s.net.SetDrop(func(_, _ netip.AddrPort) bool { return true })
		b := s.start("b", "ab")
		time.AfterFunc(2*time.Second, func() { s.net.SetDrop(nil) })
		err := b.Recover(ctx, Recovery{From: "b"})
		if !errors.Is(err, ErrNothingToRecover) {
			t.Fatalf("SPLIT: beside a running voter: %v", err)
		}

		s.stop("a")
		time.Sleep(10 * time.Second)
		status := must(b.Status(ctx))
		if status.AcceptsUpdates || len(status.Copies) != 1 || !status.Copies[0].Newest {
			t.Fatalf("the status is %+v", status)
		}
		wantError(t, errors.New(status.Reason), "Daemon.Recover")
		wantError(t, b.Recover(ctx, Recovery{From: "a"}), "not connected")
		s.check(b.Recover(ctx, Recovery{From: "b"}))
		s.wantVoters("b", "b")
		s.add("b", 1, 2)
	})
}

type sum struct{ N int }

func (m *sum) Apply(_ replicated.Moment, n int) int {
	m.N += n
	return m.N
}

// addToMachine adds to a state machine at a member, and returns its sum.
func (s *service) addToMachine(name string, n int) int {
	ctx := testwait.Context(s.t)
	space := must(s.members[name].Open(ctx, "jobs"))
	defer space.Close()
	return must(must(replicated.OpenMachine(ctx, space, "sum", func() *sum { return &sum{} })).Do(ctx, n))
}

// A backup goes into a new cluster right after its start, and later over other data.
func TestRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, ctx := newService(t, "abc"), testwait.Context(t)
		var backup, stale bytes.Buffer
		wantError(t, old.members["a"].Export(ctx, &backup, ExportOptions{}), "nothing to export")
		old.add("a", 7, 7)
		old.addToMachine("a", 5)
		old.check(old.members["b"].Export(ctx, &backup, ExportOptions{}))
		old.stop("b", "c")
		time.Sleep(time.Second)
		wantError(t, old.members["a"].Export(within(t, time.Second), &stale, ExportOptions{}), "updates are waiting")
		old.check(old.members["a"].Export(ctx, &stale, ExportOptions{Space: "shop", Stale: true}))

		s := newService(t, "")
		x := s.start("x", "xyz")
		s.start("y", "xyz")
		done := make(chan error)
		go func() { done <- x.Import(ctx, bytes.NewReader(backup.Bytes()), ImportOptions{}) }()
		time.Sleep(20 * time.Second) // longer than a request waits
		s.start("z", "xyz")
		s.check(<-done)
		s.add("y", 1, 8)
		s.addToMachine("y", 1)

		restore := func(text string, o ImportOptions) error { return x.Import(ctx, strings.NewReader(text), o) }
		text := backup.String()
		wantError(t, restore(text, ImportOptions{}), "nothing was changed", "the option Replace")
		wantError(t, restore(text[:len(text)/2], ImportOptions{Exact: true}), "nothing was changed")
		wantError(t, restore("hello\n", ImportOptions{}), "nothing was changed")
		wantError(t, restore(text, ImportOptions{Exact: true, Keep: true}), "omit the option Keep")
		s.check(restore(stale.String(), ImportOptions{Keep: true}))
		s.add("z", 1, 9)
		s.check(restore(text, ImportOptions{Exact: true}))
		s.add("z", 0, 7)
		if s.addToMachine("z", 0) != 5 {
			t.Error("DATA: the state machine is not restored")
		}
		s.check(x.UpgradeData(ctx))
		s.check(x.AcknowledgeLoss(ctx))
	})
}
