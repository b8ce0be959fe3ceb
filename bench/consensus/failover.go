// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

const (
	shortWait = 20 * time.Millisecond  // a shorter gap between two writes is no pause
	calmTime  = 500 * time.Millisecond // before a failure
)

// A failure ends a member for good. Evensong has no leader, so the first member of its ring takes that place.
type failure struct {
	column string
	place  int // of the member, counted from the leader
	signal syscall.Signal
}

var failures = []failure{
	{"leader killed", 0, syscall.SIGKILL},
	{"leader silent", 0, syscall.SIGSTOP},
	{"follower killed", 1, syscall.SIGKILL},
	{"follower silent", 1, syscall.SIGSTOP},
}

// A contender is a row in the table of failovers.
type contender struct {
	row      string
	system   system
	commands []string // that each program gets before the failure
}

// compareFailovers measures the pause of writes after each failure, in a new cluster each time.
func (d *deployments) compareFailovers(ctx context.Context) error {
	s := d.in[0]
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return err
	}
	contenders := []contender{
		{"Evensong, quorum reads", system{name: evensongName}, nil},
		{"Evensong, lease reads", system{name: evensongName}, []string{"read"}},
		{"Evensong, lease reads and groups", system{name: evensongName}, []string{"read", "join"}},
		{"etcd, default timeouts", d.etcd, nil},
		{"Raft, default timeouts", system{name: raftName}, nil},
	}
	tuned, err := d.tuneRaft(ctx, s, network)
	failed := []error{err} // the other cells still count
	contenders = append(contenders, tuned...)
	for round, i := range run.Turns(d.rounds, len(contenders)) {
		next := contenders[i]
		for _, f := range failures {
			var pause time.Duration
			measure := func() error {
				return d.withCluster(ctx, next.system, s, network, func(c *cluster) (err error) {
					pause, err = c.failOver(ctx, f, next.commands)
					return err
				})
			}
			what := next.row + ", " + f.column
			err := d.bench.undisturbed(what, func() error { return d.bench.Retry(ctx, nil, measure) })
			if ctx.Err() != nil {
				return err
			}
			if err != nil {
				failed = append(failed, fmt.Errorf("%s: %w", what, err))
				continue
			}
			d.bench.Say("round %d of %d, %s: %v", round+1, d.rounds, what, pause)
			d.sheet.add(single(failoverTable, next.row, f.column, run.Milliseconds(pause)))
		}
	}
	return errors.Join(failed...)
}

// withCluster calls use with a new cluster that has a leader.
func (d *deployments) withCluster(ctx context.Context, system system, s setting, network *testcluster.Network,
	use func(*cluster) error) error {
	c, err := d.bench.startCluster(ctx, system, s, network)
	defer c.stop()
	if err != nil {
		return err
	}
	err = c.findLeader(ctx)
	if err == nil {
		err = use(c)
	}
	return c.explain(err)
}

// steadyTime is how long writes must succeed after a pause, to show that no longer pause follows.
const steadyTime = 700 * time.Millisecond

// failOver returns the longest time in which no surviving member completed a write.
func (c *cluster) failOver(ctx context.Context, f failure, commands []string) (time.Duration, error) {
	for _, command := range append(slices.Clip(commands), fmt.Sprint("try ", startTime)) {
		_, err := run.Ask(ctx, programs(c.members), command)
		if err != nil {
			return 0, err
		}
	}
	// The failure comes at any moment between two heartbeats.
	err := cmp.Or(run.Pause(ctx, calmTime+rand.N(calmTime)), c.findLeader(ctx))
	if err != nil {
		return 0, err
	}
	victim := (c.first + f.place) % len(c.members)
	survivors := slices.Delete(programs(c.members), victim, victim+1)
	begin := time.Now()
	c.members[victim].signal(f.signal)
	for time.Since(begin) < startTime {
		err := run.Pause(ctx, steadyTime/3)
		if err != nil {
			return 0, err
		}
		acked, err := run.Reports[[]int64](ctx, survivors, "acked")
		if err != nil {
			return 0, err
		}
		pause, steady := longestPause(slices.Concat(acked...), begin.UnixMilli())
		if steady >= steadyTime {
			return pause, nil
		}
	}
	return 0, fmt.Errorf("writes have not resumed after %v", startTime)
}

// longestPause returns the longest gap between completed writes from begin on, and for how long writes have succeeded
// since its end. If no gap exceeds shortWait, that time counts from begin. The arguments are in Unix milliseconds.
func longestPause(acked []int64, begin int64) (pause, steady time.Duration) {
	slices.Sort(acked)
	last := begin
	for _, ms := range acked {
		gap := time.Duration(max(0, ms-last)) * time.Millisecond
		last = max(last, ms)
		steady += gap
		if gap > max(pause, shortWait) {
			steady = 0
		}
		pause = max(pause, gap)
	}
	return pause, steady
}

// keepReading is the command "read" of a program.
func (p *program) keepReading(ctx context.Context) error {
	s := p.store.(library).withClocks()
	err := s.put(ctx, p.keys[:1], value)
	if err != nil {
		return err
	}
	read := occasionalReader(ctx, s, p.keys[0])
	go func() {
		for ctx.Err() == nil {
			_, _ = read() // only writes are measured
		}
	}()
	return nil
}
