// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"evensong/bench/run"
)

// rates has the thousands of operations a second in each round, by the names of load and system.
type rates map[[2]string][]float64

func (r rates) of(l load, s system) []float64 { return r[[2]string{l.name, s.name}] }

// measureRates runs each load on the systems that support it.
func (d *deployments) measureRates(ctx context.Context, s setting, systems []system, loads []load) (rates, error) {
	found := rates{}
	// Many keys get new clusters, because a large heap changes the cost of the other rows.
	for _, keys := range []int{mixKeys, 0} {
		some := slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return l.keys != keys })
		if len(some) == 0 {
			continue
		}
		var last rates
		err := d.bench.Retry(ctx, nil, func() error {
			last = rates{}
			return d.measureRounds(ctx, s, systems, some, last)
		})
		maps.Copy(found, last)
		if err != nil {
			return found, err
		}
	}
	return found, nil
}

// measureRounds starts clusters that run beside each other, one of them with a load.
func (d *deployments) measureRounds(ctx context.Context, s setting, systems []system, loads []load, found rates) error {
	var clusters []*cluster
	for _, system := range systems {
		d.bench.Say("%s: starting %s", s.title(), system.name)
		c, err := d.bench.startCluster(ctx, system, s, nil)
		defer c.stop()
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
	}
	for _, c := range clusters { // an election must not disturb a measurement
		if err := c.findLeader(ctx); err != nil {
			return c.explain(err)
		}
	}
	for round := range d.rounds {
		d.bench.Say("%s: round %d of %d", s.title(), round+1, d.rounds)
		for _, l := range loads {
			for i := range clusters {
				c := clusters[(round+i)%len(clusters)] // each goes first in turn
				err := d.measureOnce(ctx, c, l, found)
				if err != nil {
					return fmt.Errorf("%s: %w", l.name, c.explain(err))
				}
			}
		}
		err := compactLogs(ctx, clusters)
		if err != nil {
			return err
		}
	}
	return nil
}

// compactLogs lets the members of Raft take their snapshots, which no load pays for.
func compactLogs(ctx context.Context, clusters []*cluster) error {
	for _, c := range clusters {
		if !slices.Contains(rafts, c.name) {
			continue
		}
		_, err := run.Ask(ctx, programs(c.members), "compact")
		if err != nil {
			return c.explain(err)
		}
	}
	return nil
}

// measureOnce adds one round to the series of a load.
func (d *deployments) measureOnce(ctx context.Context, c *cluster, l load, found rates) error {
	if !l.runsOn(c.system) {
		return nil
	}
	var rate float64
	err := d.bench.undisturbed(l.name+", "+c.name, func() error {
		err := c.findLeader(ctx) // it can change on a busy machine
		if err == nil {
			rate, err = c.rate(ctx, l, d.load/2)
		}
		return err
	})
	if err != nil {
		return err
	}
	found[[2]string{l.name, c.name}] = append(found.of(l, c.system), rate/1000)
	return nil
}

// calling returns the members whose programs have the callers of a load.
func (c *cluster) calling(l load) []member {
	forwards := c.name == forwardName || c.name == pipelineName
	callsEverywhere := c.name == evensongName || forwards || l.isEverywhere
	switch {
	case callsEverywhere && l.callers != 1:
		return c.members
	case forwards: // a follower
		return c.members[(c.first+1)%len(c.members):][:1]
	}
	return c.members[c.first:][:1]
}

// rate returns the operations a second of a load.
func (c *cluster) rate(ctx context.Context, l load, d time.Duration) (sum float64, err error) {
	members := c.calling(l)
	keys := max(hotKeys, l.keys/len(members))
	if l.sharesKeys() {
		keys = max(hotKeys, l.keys)
	}
	_, err = run.Ask(ctx, programs(members), fmt.Sprint("keys ", l.name, " ", keys))
	if err != nil {
		return 0, err
	}
	hasScene := scenes[l.step] != nil
	callers := func(i int) int { return max(1, (l.callers+i)/len(members)) }
	for i, m := range members {
		if !hasScene {
			continue
		}
		_, err := m.program().Ask(ctx, fmt.Sprint("open ", l.name, " ", callers(i)))
		if err != nil {
			return 0, err
		}
	}
	for i, m := range members {
		err := m.program().Tell(fmt.Sprintf("run %s %d %v", l.name, callers(i), d))
		if err != nil {
			return 0, err
		}
	}
	counts, err := run.Reports[count](ctx, programs(members), "")
	if err != nil {
		return 0, err
	}
	for _, n := range counts {
		sum += n.Rate
	}
	if hasScene {
		_, err = run.Ask(ctx, programs(members), "close")
	}
	return sum, err
}
