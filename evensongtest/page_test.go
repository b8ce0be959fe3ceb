// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/sim/network"
	"evensong/replicated"
)

// warmReader returns a map whose key "k" is 1, and whose reads use the page of a daemon.
func (s *stage) warmReader(d *daemon, opts ...replicated.Option) *replicated.Map[int] {
	m := s.numbers(d, opts...)
	s.setKey(m, 1)
	s.read(ms, 20*ms, m)
	return m
}

func (s *stage) setKey(m *replicated.Map[int], value int) {
	err := m.Put(s.t.Context(), "k", value)
	if err != nil {
		s.t.Fatal(err)
	}
}

// A daemon has lost its quorum, and has not noticed that. Only a program with the page would accept its early answer.
// Answers are early only while updates are under way, so other programs write other keys.
func TestNoEarlyAnswerWithoutQuorum(t *testing.T) {
	for seed := range uint64(10) {
		onStage(t, Config{Seed: seed, Delay: 5 * ms}, 3, (*stage).readWithoutQuorum)
	}
}

func (s *stage) readWithoutQuorum() {
	d := s.daemons[0]
	m := s.warmReader(d)
	ctx, stop := context.WithCancel(s.t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, at := range s.daemons {
		written := s.numbers(at)
		writers.Go(func() { countUp(ctx, written, at.Name, new(atomic.Int64)) })
	}
	time.Sleep(200*ms + s.within(100*ms))
	s.locked(func() { d.Drops = func(_, _ *network.Machine) bool { return true } })
	time.AfterFunc(100*ms, stop) // later, the space moves to another daemon
	got, err := m.Get(ctx, "k")
	if err == nil {
		s.t.Errorf("DATA-2: a read returns %d without a quorum", got)
	}
}

// A paused daemon's page answers until its lease ends in virtual time, however little real time has passed. Each new
// process has its own page.
func TestPageOfPausedDaemon(t *testing.T) {
	onStage(t, Config{}, 1, func(s *stage) {
		d := s.daemons[0]
		m := s.warmReader(d, replicated.WithLatest())
		answers := func() bool {
			ctx, cancel := context.WithTimeout(s.t.Context(), ms)
			defer cancel()
			_, err := m.Get(ctx, "k")
			return err == nil
		}
		for range 10 {
			s.locked(func() { d.Paused = true })
			during := answers()
			time.Sleep(150 * ms)
			after := answers()
			if !during || after {
				t.Errorf("DATA-10: the page answers during the lease: %v, and after it: %v", during, after)
			}
			s.Crash(d.Name)
			s.Restart(d.Name)
			s.setKey(m, 1)
			s.read(ms, 20*ms, m)
		}
	})
}

func TestPollingLetsTimePass(t *testing.T) {
	onStage(t, Config{}, 3, func(s *stage) {
		m := s.warmReader(s.daemons[0], replicated.WithLatest())
		began := time.Now()
		for range 2 * maxInstantReads {
			_, _ = m.Get(s.t.Context(), "k") // only the time matters
		}
		if time.Since(began) == 0 {
			t.Error("a program that polls stops the clock")
		}
	})
}

// countUp writes growing numbers to a key, and notes each finished write.
func countUp(ctx context.Context, m *replicated.Map[int], key string, written *atomic.Int64) {
	for n := 1; ctx.Err() == nil; n++ {
		err := m.Put(ctx, key, n)
		if err == nil {
			written.Store(int64(n))
		}
		time.Sleep(20 * ms)
	}
}
