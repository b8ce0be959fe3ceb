// SPDX-License-Identifier: Apache-2.0

// Package scenario runs the seeded tests of features on real daemons, in virtual time. It has the table of faults, the
// log, the waits, a store for state machines on disk, and an operator. A feature adds a workload and a checker.
// CONTRIBUTING.md has an example.
//
//	scenario.go   the run, its violations and waits      cluster.go  the daemons, and programs' connections
//	faults.go     the table of faults                    store.go    a store that loses unsynced commits
//	operator*.go  the operator, its tasks and incidents  member.go   the embedded members that it operates
//	ledger.go     the checker of acknowledged operations
package scenario

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/sim/rig"
)

const (
	// Patience is how long a scenario waits for anything that must happen.
	Patience = time.Minute
	pollTime = 10 * time.Millisecond
)

// Config describes the cluster of a scenario.
type Config struct {
	Seed  uint64
	Delay time.Duration // one way, between any two hosts
	TCP   bool          // the daemons talk over TCP
	// Seen counts events over several runs, so that a test can demand the rare ones. It may be nil.
	Seen map[string]int
	// Configure changes the configuration of a daemon, at each start and reload. It may be nil.
	Configure func(h *rig.Host, c *config.Config)
	// Edit changes the assembled settings of a daemon. It may be nil.
	Edit func(h *rig.Host, c *setup.Config)
}

// A Scenario is one run. Only the goroutine of the test may call the methods that wait.
//
// Its mutex is for the state of the workload and the checker. Violate, Note and Count work with and without it.
type Scenario struct {
	sync.Mutex
	Config
	Workload

	T     *testing.T
	Rig   *rig.Rig
	Hosts []*rig.Host
	Rand  *rand.Rand // for the goroutine of the test

	ctx      context.Context
	work     sync.WaitGroup
	launch   func(*rig.Host)             // starts a daemon
	daemons  map[*rig.Host]*setup.Daemon // the last one of each host
	dirs     map[*rig.Host]string
	verdicts sync.Mutex // guards Seen and failure
	failure  error
}

// errOver ends the story of a scenario after a violation.
var errOver = errors.New("the scenario is over")

// Run plays a story in virtual time, and fails the test at the first violation. The story begins without daemons.
func Run(t *testing.T, cfg Config, story func(*Scenario)) {
	t.Helper()
	Play(t, cfg, story, func(t *testing.T, violation error) { t.Error(violation) })
}

// Play is Run with another reaction to the violation. If the test fails, it prints the history.
func Play(t *testing.T, cfg Config, story func(*Scenario), violated func(*testing.T, error)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.TempDir() // the first call registers the removal, which must follow the end of the daemons
		s := &Scenario{Config: cfg, T: t, Rig: rig.New(t, cfg.Seed), Rand: rand.New(rand.NewPCG(cfg.Seed, 1))}
		s.Rig.Net.Delay = cfg.Delay
		s.launch, s.daemons = s.serve, map[*rig.Host]*setup.Daemon{}
		s.dirs = map[*rig.Host]string{}
		if s.Seen == nil {
			s.Seen = map[string]int{}
		}
		var cancel context.CancelFunc
		s.ctx, cancel = context.WithCancel(context.Background())
		defer func() {
			s.conclude(violated)
			cancel()
			s.endPrograms()
			s.work.Wait()
		}()
		s.play(func() { story(s) })
	})
}

// play runs a part of the story until a violation ends it. A panic is a violation, so that the test prints its seed.
func (s *Scenario) play(part func()) {
	defer func() {
		if v := recover(); v != nil && v != any(errOver) {
			s.Violate("PANIC", "%v\n%s", v, debug.Stack())
		}
	}()
	part()
}

func (s *Scenario) conclude(violated func(*testing.T, error)) {
	if err := s.violation(); err != nil {
		violated(s.T, err)
	}
	s.Rig.Net.Lock()
	defer s.Rig.Net.Unlock()
	if s.T.Failed() {
		s.Rig.Net.History.Log(s.T)
	}
}

// Go runs a part of the workload. Its context ends with the story, and the scenario waits for it.
func (s *Scenario) Go(work func(ctx context.Context)) {
	s.work.Go(func() { s.play(func() { work(s.ctx) }) })
}

// UpTo returns a random time below a limit.
func (s *Scenario) UpTo(limit time.Duration) time.Duration {
	return time.Duration(s.Rand.Int64N(int64(limit)))
}

// Note adds a line to the history.
func (s *Scenario) Note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.Rig.Net.Lock()
	defer s.Rig.Net.Unlock()
	s.Rig.Net.History.Add("", text)
}

// Count counts an event in Seen.
func (s *Scenario) Count(event string) {
	s.verdicts.Lock()
	defer s.verdicts.Unlock()
	s.Seen[event]++
}

// WantSeen fails a test unless its seeds have had some events.
func WantSeen(t *testing.T, seen map[string]int, events ...string) {
	t.Helper()
	for _, event := range events {
		if seen[event] == 0 {
			t.Errorf("no seed has had the event %q", event)
		}
	}
}

// Violate notes the violation of a rule. Only the first one counts, and the story ends at its next wait.
func (s *Scenario) Violate(rule, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.verdicts.Lock()
	defer s.verdicts.Unlock()
	s.Rig.Net.Lock()
	defer s.Rig.Net.Unlock()
	if s.failure == nil && s.ctx.Err() == nil {
		s.failure = fmt.Errorf("%s: at %v: %s", rule, s.Rig.Net.Now().Round(time.Millisecond), text)
		s.Rig.Net.History.IsFrozen = true
	}
}

func (s *Scenario) violation() error {
	s.verdicts.Lock()
	defer s.verdicts.Unlock()
	return s.failure
}

// check ends the story after a violation.
func (s *Scenario) check() {
	if s.violation() != nil {
		panic(errOver)
	}
}

// Locked calls a function with the mutex, and ends the story after a violation.
func (s *Scenario) Locked(do func()) {
	defer s.check()
	s.Lock()
	defer s.Unlock()
	do()
}

// Require ends the story with a violation unless a condition holds.
func (s *Scenario) Require(holds bool, rule, format string, args ...any) {
	if !holds {
		s.Violate(rule, format, args...)
	}
	s.check()
}

// Await waits until a condition holds, which it checks with the mutex. After Patience, that is a violation of a rule.
func (s *Scenario) Await(rule, what string, holds func() bool) {
	s.Require(s.Within(Patience, func() (isMet bool) {
		s.Locked(func() { isMet = holds() })
		return isMet
	}), rule, "the test has waited in vain until %s", what)
}

// Within reports whether a condition holds within some time. It checks the condition without the mutex.
func (s *Scenario) Within(limit time.Duration, holds func() bool) bool {
	for begin := time.Now(); ; time.Sleep(pollTime) {
		s.check()
		if holds() {
			return true
		}
		if time.Since(begin) >= limit {
			return false
		}
	}
}
