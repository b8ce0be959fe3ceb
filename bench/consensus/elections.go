// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/bench/run"
)

// An election is one way in which the programs choose a leader of their own.
type election struct {
	what, option string
	systems      []string // that have it
}

// elections are measured in this order, in one cluster. Each kills one program, so five members survive them.
var elections = []election{
	{"the leading program is killed", "default", []string{evensongName, embeddedName, raftName}},
	{"the same, with a lease of 1 s", "lease", []string{evensongName, embeddedName}},
	{"the same, with the release on exit", "exit", []string{evensongName}},
}

// A candidate is a store whose program can lead the others.
type candidate interface {
	// stand takes part in an election. It calls report whenever the program begins or ceases to lead.
	stand(ctx context.Context, option string, report func(leads bool)) error
}

func (m *raftMember) stand(_ context.Context, _ string, report func(leads bool)) error {
	go func() {
		for leads := range m.raft.LeaderCh() {
			report(leads)
		}
	}()
	return nil
}

// stand is the command of a program. A later election replaces an earlier one.
func (p *program) stand(ctx context.Context, option string) error {
	since := new(atomic.Int64)
	p.leadsSince = since
	return p.store.(candidate).stand(ctx, option, func(leads bool) {
		if leads {
			since.Store(time.Now().UnixMicro())
		} else {
			since.Store(0)
		}
	})
}

// electionsOf measures how long a system has no leading program after a kill. A separate daemon survives its program.
func (b *bench) electionsOf(ctx context.Context, system system, s setting) error {
	list := slices.DeleteFunc(slices.Clone(elections), func(e election) bool {
		return !slices.Contains(e.systems, system.name)
	})
	if len(list) == 0 {
		return nil
	}
	c, err := b.startCluster(ctx, system, s, nil)
	defer c.stop()
	if err != nil {
		return err
	}
	for _, e := range list {
		wait, err := c.killLeader(ctx, e)
		if err != nil {
			return fmt.Errorf("%s: %w", e.what, c.explain(err))
		}
		b.r.add(leaderless, e.what, s, system.name, wait.Seconds()*1000)
	}
	return nil
}

// killLeader holds an election, kills the program that wins it, and returns the time until another one leads.
func (c *cluster) killLeader(ctx context.Context, e election) (time.Duration, error) {
	_, err := run.Ask(ctx, programs(c.members), "stand "+e.option)
	if err != nil {
		return 0, err
	}
	leader, _, err := c.awaitElected(ctx)
	if err != nil {
		return 0, err
	}
	err = run.Pause(ctx, calmTime+rand.N(calmTime)) // so that the kill comes at any moment between two keepalives
	if err != nil {
		return 0, err
	}
	killed := time.Now()
	err = c.members[leader].program().Signal(syscall.SIGKILL)
	if err != nil {
		return 0, err
	}
	c.members = slices.Delete(c.members, leader, leader+1)
	_, began, err := c.awaitElected(ctx)
	return began.Sub(killed), err
}

// awaitElected returns the member whose program leads, and since when.
func (c *cluster) awaitElected(ctx context.Context) (leader int, since time.Time, err error) {
	for begin := time.Now(); time.Since(begin) < startTime; {
		err := run.Pause(ctx, 100*time.Millisecond)
		if err != nil {
			return 0, since, err
		}
		for i, m := range c.members {
			answer, err := m.program().Ask(ctx, "elected")
			if err != nil {
				return 0, since, err
			}
			if micros, _ := strconv.ParseInt(answer, 10, 64); micros != 0 {
				return i, time.UnixMicro(micros), nil
			}
		}
	}
	return 0, since, fmt.Errorf("no program leads after %v", startTime)
}
