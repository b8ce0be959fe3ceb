// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/testing/testwait"
)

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
		if fmt.Sprint(voters) != "[{a false false } {b true true } {d true true }]" {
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
			synctest.Wait() // another goroutine writes the log
			got, status := lines.Take(), must(s.members[name].Status(t.Context()))
			wantsReport := want != ""
			isLogRight := got == ""
			if wantsReport {
				isLogRight = strings.Count(got, "\n") == 1 && strings.Contains(got, want) && commandAdvice(got) == ""
			}
			isListed := strings.Contains(fmt.Sprint(status.Problems), "Daemon.AddVoter for d")
			if !isLogRight || status.VotersDiffer != wantsReport || isListed != wantsReport {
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
		synctest.Wait()
		if !strings.Contains(lines.Take(), `voters="a b c d" listed="a b c" proc=b`) {
			t.Error("REPORT: b does not warn of its old list")
		}
		differs("a", "")
	})
}

// The first of two hosts is lost, and the second one recovers the data.
func TestRecoverSecondHost(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "ab")
		s.add("b", 1, 1)
		s.awaitComplete("b")
		ctx := testwait.Context(t)
		wantError(t, s.members["b"].Recover(ctx, Recovery{}), "set either From")

		// A member that has just started is alone, although its cluster works.
		second := s.rig.Host(letterAddr('b'))
		second.SetPart(1)
		b := s.start("b", "ab")
		time.AfterFunc(2*time.Second, func() { second.SetPart(0) })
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
