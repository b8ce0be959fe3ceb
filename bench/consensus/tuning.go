// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

const (
	// shortestTimeout leaves room for an election, which needs several writes to disk.
	shortestTimeout = 10 * time.Millisecond
	// soakTime is how long a healthy cluster must keep its leader.
	soakTime = 20 * time.Second
)

// tuningLoads has the load of the failovers, and then the load that a site must also survive.
var tuningLoads = []struct {
	name    string
	callers int
}{{"light", 0}, {"full", 256}}

// tuneRaft returns a contender for each load, with the shortest timeouts that cause no election in soakTime.
func (d *deployments) tuneRaft(ctx context.Context, s setting, network *testcluster.Network) ([]contender, error) {
	var found []contender
	tuned := system{name: raftName}
	tuned.timeout = max(shortestTimeout, 4*s.Trip)
	for len(found) < len(tuningLoads) {
		l := tuningLoads[len(found)]
		row := fmt.Sprintf("Raft, tuned for %s load (%g ms)", l.name, run.Milliseconds(tuned.timeout))
		d.bench.Say("trying %s", row)
		soak := func(c *cluster) error {
			elected, err := run.Reports[bool](ctx, programs(c.members), fmt.Sprint("soak ", l.callers))
			if slices.Contains(elected, true) {
				return errors.New("healthy members held an election")
			}
			return err
		}
		var err error
		_ = d.bench.undisturbed(row, func() error { // stolen time causes elections, so a failure is repeated too
			err = d.withCluster(ctx, tuned, s, network, soak)
			return ctx.Err()
		})
		switch {
		case err == nil:
			found = append(found, contender{row: row, system: tuned})
		case ctx.Err() != nil || tuned.timeout > time.Second:
			return found, fmt.Errorf("%s: %w", row, err)
		default:
			tuned.timeout = (tuned.timeout * 3 / 2).Round(5 * time.Millisecond)
		}
	}
	return found, nil
}

// soak is the command of a program. It writes as in a failover, and at the leader also with so many callers.
func (p *program) soak(ctx context.Context, callers int) (hasElected bool) {
	m := p.store.(*raftMember)
	time.Sleep(calmTime) // the followers learn the first term
	term := m.raft.CurrentTerm()
	end := time.Now().Add(soakTime)
	isCalm := func() bool { return m.raft.CurrentTerm() == term && time.Now().Before(end) }
	go p.try(ctx, soakTime)
	for i := range callers {
		go func() {
			for m.leads(ctx) && isCalm() {
				_ = m.put(ctx, p.keys[i%hotKeys:][:1], value) // the term shows a lost leadership
			}
		}()
	}
	for isCalm() {
		time.Sleep(calmTime)
	}
	return m.raft.CurrentTerm() != term
}
