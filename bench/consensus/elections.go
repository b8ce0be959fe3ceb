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
	{"by default", "default", []string{evensongName, embeddedName, raftName}},
	{"`WithLease`, 1 s", "lease", []string{evensongName, embeddedName}},
	{"`WithReleaseOnExit`", "exit", []string{evensongName}},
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

// compareElections measures how long a system has no leading program after a kill. A separate daemon survives its
// program.
func (d *deployments) compareElections(ctx context.Context) error {
	systems := []system{ownSystem(evensongName), ownSystem(embeddedName), ownSystem(raftName)}
	columns := []string{"separate daemon", "embedded", "Raft"}
	for round, i := range run.Turns(d.rounds, len(systems)) {
		d.bench.Say("leaders: round %d of %d, %s", round+1, d.rounds, systems[i].name)
		err := d.withCluster(ctx, systems[i], setting{Members: 5, Disk: true}, nil, func(c *cluster) error {
			for _, e := range elections {
				if !slices.Contains(e.systems, c.name) {
					continue
				}
				wait, err := c.killLeader(ctx, e)
				if err != nil {
					return fmt.Errorf("%s: %w", e.what, err)
				}
				d.sheet.add(single(leaderTable, e.what, columns[i], run.Milliseconds(wait)))
			}
			return nil
		})
		if err != nil {
			return err
		}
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
