// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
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
func (d *deployments) compareFailovers(ctx context.Context, s setting) error {
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return err
	}
	tuned, err := d.tuneRaft(ctx, s, network)
	if err != nil {
		return err
	}
	contenders := []contender{
		{"Evensong, quorum reads", d.evensong, nil},
		{"Evensong, lease reads", d.evensong, []string{"read"}},
		{"Evensong, lease reads and groups", d.evensong, []string{"read", "join"}},
		{"Raft, default timeouts", raftSystem(raftName), nil},
		{fmt.Sprintf("Raft, timeouts of %g ms", milliseconds(tuned.timeout)), tuned, nil},
		{"etcd, default timeouts", d.etcd, nil},
	}
	for round, i := range run.Turns(d.rounds, len(contenders)) {
		who := contenders[i]
		for _, f := range failures {
			err := d.withCluster(ctx, who.system, s, network, func(c *cluster) error {
				pause, err := c.failOver(ctx, f, who.commands)
				if err == nil {
					d.bench.Say("round %d of %d, %s, %s: %v", round+1, d.rounds, who.row, f.column, pause)
					d.sheet.add(single(failoverTable, who.row, f.column, milliseconds(pause)))
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", f.column, err)
			}
		}
	}
	return nil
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
	for _, m := range c.members {
		m.signal(syscall.SIGKILL) // a silent member would delay the stop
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
// since its end. A gap up to shortWait does not interrupt that time. The arguments are in Unix milliseconds.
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

const (
	shortestTimeout = 5 * time.Millisecond // that the library accepts
	strainTime      = 20 * time.Second
	strainCallers   = 256
)

// tuneRaft doubles Raft's timeouts until a healthy cluster holds no election in strainTime.
func (d *deployments) tuneRaft(ctx context.Context, s setting, network *testcluster.Network) (system, error) {
	tuned := raftSystem(raftName)
	// An election needs a round trip and several writes to disk, so shorter timeouts may never elect a leader.
	for tuned.timeout = max(2*shortestTimeout, 4*s.Trip); tuned.timeout < time.Second; tuned.timeout *= 2 {
		d.bench.Say("trying Raft with timeouts of %v", tuned.timeout)
		var elected []bool
		err := d.withCluster(ctx, tuned, s, network, func(c *cluster) (err error) {
			elected, err = run.Reports[bool](ctx, programs(c.members), fmt.Sprint("strain ", strainTime))
			return err
		})
		if err != nil || !slices.Contains(elected, true) {
			return tuned, err
		}
	}
	return tuned, errors.New("each timeout below Raft's default causes false elections: use a quieter machine")
}

// strain is the command of a program. The leader writes at full speed until the term changes.
func (p *program) strain(ctx context.Context, d time.Duration) (hasElected bool) {
	m := p.store.(*raftMember)
	time.Sleep(calmTime) // the followers learn the first term
	term := m.raft.CurrentTerm()
	end := time.Now().Add(d)
	isCalm := func() bool { return m.raft.CurrentTerm() == term && time.Now().Before(end) }
	var callers sync.WaitGroup
	for i := range strainCallers {
		callers.Go(func() {
			for m.leads(ctx) && isCalm() {
				_ = m.put(ctx, p.keys[i%hotKeys:][:1], value) // the term shows a lost leadership
			}
		})
	}
	callers.Wait()
	for isCalm() {
		time.Sleep(calmTime)
	}
	return m.raft.CurrentTerm() != term
}
