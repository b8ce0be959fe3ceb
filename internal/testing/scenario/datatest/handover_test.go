// SPDX-License-Identifier: Apache-2.0

package datatest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// An election has programs with names of one letter, at the daemons a, b and c. It checks each term.
type election struct {
	*scenario.Scenario
	t      *testing.T
	caller *replicated.Space // takes no part
	pause  time.Duration     // suffices for a few commits

	// The mutex guards these fields.
	active context.Context // of the function that runs
	token  replicated.Token
	terms  string // the names of all leaders so far
}

func inElection(t *testing.T, cfg scenario.Config, test func(*election)) {
	scenario.Run(t, cfg, func(s *scenario.Scenario) {
		s.Start("a", "b", "c")
		e := &election{Scenario: s, t: s.T, pause: 50*time.Millisecond + 30*cfg.Delay}
		e.caller = e.open("a")
		test(e)
	})
}

func (e *election) open(daemon string, options ...replicated.Option) *replicated.Space {
	return e.Open(e.Host(daemon), "demo", options...)
}

// enter lets programs at a daemon join the line. Each leads until its context ends.
func (e *election) enter(daemon, names string) {
	for name := range strings.SplitSeq(names, "") {
		e.enterWith(daemon, name, func(ctx context.Context, _ *replicated.Space) { <-ctx.Done() })
	}
}

// enterWith adds a program that calls work in each of its terms.
func (e *election) enterWith(daemon, name string, work func(context.Context, *replicated.Space)) {
	s := e.open(daemon, replicated.WithName(name))
	go func() {
		_ = s.Lead(e.t.Context(), "x", func(ctx context.Context, token replicated.Token) error {
			e.begin(ctx, name, token)
			work(ctx, s)
			e.Lock()
			defer e.Unlock()
			e.active = nil
			return nil
		})
	}()
	time.Sleep(e.pause)
}

func (e *election) begin(ctx context.Context, name string, token replicated.Token) {
	e.Lock()
	defer e.Unlock()
	if e.active != nil {
		e.t.Errorf("DATA-8: %s leads while the last of %q still works", name, e.terms)
	}
	if token <= e.token {
		e.t.Errorf("DATA-9: %s has token %d after %d", name, token, e.token)
	}
	e.active = ctx
	e.token = token
	e.terms += name
}

// enterDeaf adds the entry of a program that ignores wishes, as Python programs and commands do.
func (e *election) enterDeaf(name string) (leave func()) {
	s := e.open("a")
	line, err := replicated.OpenMap[string](e.t.Context(), s, "lead:x")
	if err == nil {
		err = line.PutEphemeral(e.t.Context(), name, name)
	}
	e.Require(err == nil, "LIVE", "%v", err)
	return func() { s.Close() }
}

// handOver checks the error of a call, and returns its text.
func (e *election) handOver(to string, want error) string {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.t.Context(), time.Minute)
	defer cancel()
	err := e.caller.HandOver(ctx, "x", to)
	if !errors.Is(err, want) || ctx.Err() != nil {
		e.t.Errorf("HANDOVER: to %s: got %v, want %v", to, err, want)
	}
	return fmt.Sprint(err)
}

func (e *election) wantTerms(want string) {
	e.t.Helper()
	time.Sleep(e.pause)
	e.Lock()
	defer e.Unlock()
	if e.terms != want || e.active == nil || e.active.Err() != nil {
		e.t.Errorf("HANDOVER: the leaders were %q, want %q with the last one still at work", e.terms, want)
	}
}

// Only the chosen programs lead. Programs that have made way can be chosen at once.
func TestHandOver(t *testing.T) {
	for _, cfg := range []scenario.Config{{}, {Delay: 50 * ms}, {TCP: true}, {Delay: 50 * ms, TCP: true}} {
		inElection(t, cfg, func(e *election) {
			e.enter("a", "p")
			e.enter("b", "qr")
			e.enter("c", "s")
			began := time.Now()
			for to := range strings.SplitSeq("spprqs", "") {
				e.handOver(to, nil)
			}
			took := time.Since(began) / 5
			t.Logf("with a delay of %v, a call takes %v", cfg.Delay, took)
			if took > 2*e.pause {
				t.Error("HANDOVER: that is too slow")
			}
			e.wantTerms("psprqs")
		})
	}
}

func TestHandOverRefusesNames(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		e.handOver("p", replicated.ErrNotFound)
		e.enter("a", "pqqp")
		e.handOver("", replicated.ErrNotFound)
		for _, to := range []string{"p", "q"} {
			err := e.caller.HandOver(e.t.Context(), "x", to)
			if !strings.Contains(fmt.Sprint(err), "2 calls") {
				t.Errorf("HANDOVER: an ambiguous name gives %v", err)
			}
		}
		e.wantTerms("p")
	})
}

// The leader keeps its entry while it finishes its work, even beyond the wish. A second wish is refused.
func TestHandOverAwaitsLeader(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		e.enterWith("a", "p", func(ctx context.Context, s *replicated.Space) {
			<-ctx.Done()
			e.handOver("q", replicated.ErrHeld)
			err := s.HandOver(e.t.Context(), "x", "q")
			if !errors.Is(err, replicated.ErrHeld) {
				t.Error("HANDOVER: the wish of another program gives ", err)
			}
			time.Sleep(8 * time.Second)
		})
		e.enter("b", "qr")
		e.handOver("r", replicated.ErrUnknown)
		time.Sleep(6 * time.Second)
		e.wantTerms("pr")
	})
}

func TestHandOverByLeader(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		e.enterWith("a", "p", func(ctx context.Context, s *replicated.Space) {
			time.Sleep(time.Second)
			err := s.HandOver(ctx, "x", "r")
			if err != nil && e.t.Context().Err() == nil {
				t.Error("HANDOVER: ", err)
			}
		})
		e.enter("b", "qr")
		time.Sleep(time.Second)
		e.wantTerms("pr")
	})
}

func TestHandOverEndsTryLead(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		err := e.caller.TryLead(e.t.Context(), "x", func(ctx context.Context, _ replicated.Token) error {
			e.enter("b", "qr")
			return e.caller.HandOver(ctx, "x", "r")
		})
		if !errors.Is(err, replicated.ErrLost) {
			t.Error("HANDOVER: TryLead returns ", err)
		}
		e.wantTerms("r")
	})
}

// A leader or a waiter that ignores the wish makes the call fail. The wish has no effect afterwards.
func TestHandOverIsIgnored(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		leaveLead := e.enterDeaf("old leader")
		e.enter("a", "p")
		leaveLine := e.enterDeaf("old waiter")
		e.enter("b", "q")
		texts := e.handOver("p", replicated.ErrUnknown)
		leaveLead()
		e.wantTerms("p")
		texts += e.handOver("q", replicated.ErrUnknown)
		if !strings.Contains(texts, "old leader") || !strings.Contains(texts, "old waiter") {
			t.Error("the errors do not name the programs: ", texts)
		}
		leaveLine()
		e.wantTerms("p")
		e.enterDeaf("old successor")
		e.handOver("old successor", nil)
	})
}

// The wish of a caller that is cut off stays for a lease. It binds no later leader, and blocks no later wish.
func TestHandOverStaleWish(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		leaveLead := e.enterDeaf("old leader")
		e.enter("b", "pq")
		another := e.open("c")
		go func() { _ = another.HandOver(e.t.Context(), "x", "q") }()
		time.Sleep(e.pause)
		e.Partition(e.Host("c"))
		e.Settle()
		leaveLead()
		e.wantTerms("q")
		e.handOver("p", nil)
		e.wantTerms("qp") // although q is next again
	})
}

func TestHandOverToDyingSuccessor(t *testing.T) {
	inElection(t, scenario.Config{}, func(e *election) {
		e.enter("a", "p")
		leaveLine := e.enterDeaf("old waiter")
		time.AfterFunc(time.Second, e.enterDeaf("dying"))
		e.handOver("dying", replicated.ErrUnknown) // before it is next
		leaveLine()
		e.wantTerms("p")

		e.enter("b", "q")
		e.enter("c", "r")
		e.Partition(e.Host("c"))
		e.Settle()
		e.handOver("r", nil) // its entry outlasts it
		time.Sleep(5 * time.Second)
		e.wantTerms("pq")
	})
}

// Three callers make wishes at once, and give up at random times, while the network and the daemons fail.
func TestHandOverUnderFaults(t *testing.T) {
	for seed := range testseed.Of(t, 1, 10) {
		cfg := scenario.Config{Seed: seed, Delay: time.Duration(seed%3) * 5 * time.Millisecond}
		inElection(t, cfg, func(e *election) {
			ctx, stop := context.WithCancel(e.t.Context())
			var callers sync.WaitGroup
			var done atomic.Int32
			for i, daemon := range []string{"a", "b", "c"} {
				e.enter(daemon, "pqrstu"[2*i:2*i+2])
				s := e.open(daemon)
				callers.Go(func() { done.Add(wishAtRandom(ctx, s, rand.New(rand.NewPCG(seed, uint64(i))))) })
			}
			e.StrikeAndHeal(4, 5*time.Second)
			stop()
			callers.Wait()
			time.Sleep(10 * time.Second)
			for to := range strings.SplitSeq("upsqtr", "") { // no program has dropped out, and no wish is left
				e.handOver(to, nil)
			}
			if done.Load() == 0 {
				t.Error("no handover has succeeded under faults")
			}
		})
	}
}

// wishAtRandom calls HandOver until ctx ends, and counts the successes.
func wishAtRandom(ctx context.Context, s *replicated.Space, rnd *rand.Rand) (done int32) {
	const period = 500 * time.Millisecond
	for ctx.Err() == nil {
		time.Sleep(time.Until(time.Now().Truncate(period).Add(period))) // so that the calls collide
		call, cancel := context.WithTimeout(ctx, time.Millisecond<<rnd.IntN(14))
		if s.HandOver(call, "x", string("pqrstu"[rnd.IntN(6)])) == nil {
			done++
		}
		cancel()
	}
	return done
}

// Further calls leave the wish of the first one alone, at whichever moment they time out.
func TestHandOverOutlastsImpatientCalls(t *testing.T) {
	inElection(t, scenario.Config{Delay: time.Millisecond}, func(e *election) {
		e.enter("a", "p")
		leaveLine := e.enterDeaf("old waiter")
		e.enter("b", "q")
		callers := []*replicated.Space{e.caller, e.open("c")}
		var first sync.WaitGroup
		first.Go(func() { e.handOver("q", nil) })
		time.Sleep(e.pause)
		for i := range 60 {
			ctx, cancel := context.WithTimeout(e.t.Context(), time.Duration(i)*time.Millisecond/2)
			_ = callers[i%2].HandOver(ctx, "x", "q")
			cancel()
		}
		time.Sleep(e.pause)
		leaveLine()
		first.Wait()
		e.wantTerms("pq")
	})
}
