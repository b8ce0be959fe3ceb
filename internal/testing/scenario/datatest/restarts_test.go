// SPDX-License-Identifier: Apache-2.0

package datatest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// The daemons crash or stop in turn while programs write, each as soon as its predecessor has the data again. No call
// fails, no acknowledged update is lost, and none counts twice.
func TestRestartsInTurn(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, durability := range []string{config.DataDisk, config.DataMemory} {
		t.Run(durability, func(t *testing.T) {
			configure := func(_ *rig.Host, c *config.Config) { c.Data.Durability = durability }
			for seed := range testseed.Of(t, 1, 4) {
				scenario.Run(t, scenario.Config{Seed: seed, Configure: configure}, restartInTurn)
			}
		})
	}
}

// A tally counts the updates of all programs. The mutex of the scenario guards it.
type tally struct {
	*scenario.Scenario
	results        map[int64]bool // of the acknowledged additions
	unknown, async int64
	writers        int // that have not flushed their updates
	isOver         bool
}

func restartInTurn(s *scenario.Scenario) {
	s.Start("a", "b", "c")
	s.AwaitVoters()
	x := &tally{Scenario: s, results: map[int64]bool{}, writers: len(s.Hosts)}
	var addresses []string
	for _, h := range s.Hosts {
		addresses = append(addresses, h.Addr.Addr().String()+":4804") // see rig.Host.AdmitClients
	}
	for _, h := range s.Hosts {
		space, err := replicated.Open(s.T.Context(), strings.Join(addresses, ","), "main",
			replicated.WithClient(scenario.From(h)))
		s.Require(err == nil, "DATA-1", "open a space: %v", err)
		s.Go(func(ctx context.Context) {
			defer space.Close()
			if err := x.write(ctx, space, h.Name); err != nil {
				s.Violate("DATA-1", "the program at %s: %v", h.Name, err)
			}
		})
	}
	for i := range 10 {
		time.Sleep(s.UpTo(400 * time.Millisecond))
		h := s.Hosts[i%len(s.Hosts)]
		if i%4 == 3 {
			err := h.Daemon().Close()
			s.Require(err == nil, "DAEMONS", "stop %s: %v", h.Name, err)
		} else {
			s.Crash(h)
		}
		s.StartDaemon(h)
		s.AwaitVoters()
	}
	s.Locked(func() { x.isOver = true })
	s.Await("DATA-1", "the programs have flushed their updates", func() bool { return x.writers == 0 })
	space, acked := s.Open(s.Hosts[0], "main"), int64(len(x.results))
	n, err := space.Counter("n").Get(s.T.Context())
	s.Require(err == nil && acked > 0 && acked <= n && n <= acked+x.unknown, "DATA-3",
		"the counter is %d (%v); %d updates are acknowledged, %d unknown", n, err, acked, x.unknown)
	n, err = space.Counter("async").Get(s.T.Context())
	s.Require(err == nil && n == x.async, "DATA-3", "the other counter is %d (%v), want %d", n, err, x.async)
}

// write is the workload of a program.
func (x *tally) write(ctx context.Context, space *replicated.Space, key string) error {
	m, err := replicated.OpenMap[int](ctx, space, "m")
	for n, isOver := 1, false; err == nil && !isOver; n++ {
		time.Sleep(5 * time.Millisecond)
		result, added := space.Counter("n").Add(ctx, 1)
		x.Lock()
		switch {
		case errors.Is(added, replicated.ErrUnknown):
			x.unknown++
		case added != nil:
			err = added
		case x.results[result]:
			x.Violate("DATA-3", "two updates have made the counter %d", result)
		default:
			x.results[result] = true
		}
		x.async, isOver = x.async+10, x.isOver
		x.Unlock()
		for range 10 {
			err = errors.Join(err, space.Counter("async").AddAsync(ctx, 1))
		}
		err = errors.Join(err, m.Put(ctx, key, n))
		if got, peeked := m.Peek(key); err == nil && (got != n || peeked != nil) {
			x.Violate("DATA-2", "the copy has %d (%v) after the put of %d", got, peeked, n)
		}
	}
	err = errors.Join(err, space.Flush(ctx))
	x.Lock()
	defer x.Unlock()
	x.writers--
	return err
}
