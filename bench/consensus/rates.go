// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

// rates compares the systems under load.
func (b *bench) rates(ctx context.Context, s setting) error {
	w, err := s.network()
	defer w.Remove()
	if err != nil {
		return err
	}
	// Many keys get new clusters, because a large heap changes the cost of the other rows.
	for _, keys := range []int{mixKeys, 0, manyKeys} {
		err := b.rounds(ctx, s, w, keys)
		if err != nil {
			return err
		}
	}
	return nil
}

// rounds runs the loads with so many keys. All clusters run beside each other, one of them with a load.
func (b *bench) rounds(ctx context.Context, s setting, w *testcluster.Network, keys int) error {
	runs := func(l load, kind string) bool { return l.keys == keys && b.o.runs(l, kind, s) }
	var clusters []*cluster
	for _, system := range b.o.systems {
		if !slices.ContainsFunc(loads, func(l load) bool { return runs(l, system.kind) }) {
			continue
		}
		b.Say("%v: starting %s", s, system.name)
		c, err := b.startCluster(ctx, system, s, w)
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
		if c.hasDaemons() && c.kind != evensongName {
			b.Note("%s: clients call the daemon %s", c.name, c.Daemons[c.first].Name) // to find its profile
		}
	}
	for round := 0; round < b.o.rounds && clusters != nil; round++ {
		b.Say("%v: round %d of %d", s, round+1, b.o.rounds)
		for _, l := range loads {
			for i := range clusters {
				c := clusters[(round+i)%len(clusters)] // each goes first in turn
				if !runs(l, c.kind) {
					continue
				}
				err := b.measure(ctx, c, l, s)
				if err != nil {
					return fmt.Errorf("%s: %w", l.what, c.explain(err))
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
		if !slices.Contains(rafts, c.kind) {
			continue
		}
		_, err := run.Ask(ctx, programs(c.members), "compact")
		if err != nil {
			return c.explain(err)
		}
	}
	return nil
}

// measure adds one value to the series of a load.
func (b *bench) measure(ctx context.Context, c *cluster, l load, s setting) error {
	var last *result
	err := b.undisturbed(l.what+", "+c.name, func() error {
		last = &result{}
		err := c.findLeader(ctx) // it can change on a busy machine
		if err != nil {
			return err
		}
		if l.isSampled {
			return b.slowReads(ctx, c, l, s, last)
		}
		return b.rate(ctx, c, l, s, last)
	})
	for _, one := range last.Series {
		b.r.add(one.Unit, one.What, one.In, one.System, one.Values[0])
	}
	return err
}

// slowReads measures the share of slow reads in one program, while a program at another daemon writes.
func (b *bench) slowReads(ctx context.Context, c *cluster, l load, s setting, r *result) error {
	pair := programs(c.members[:2])
	reader, writer := pair[0], pair[1]
	_, err := run.Ask(ctx, pair, fmt.Sprint("keys ", l.name, " ", hotKeys))
	if err != nil {
		return err
	}
	err = writer.Tell(fmt.Sprintf("run %s %d %v", l.name, l.callers, b.o.load))
	if err != nil {
		return err
	}
	var shares []float64
	err = c.timeSyncs(warm, func() (err error) {
		shares, err = run.Reports[float64](ctx, []*run.Child{reader}, fmt.Sprint("sample ", l.name, " ", b.o.load))
		return err
	})
	if err != nil {
		return err
	}
	r.add(slowShare, l.what, s, c.name, shares[0])
	r.addSync(l.what, s, c)
	_, err = writer.Ask(ctx, "")
	return err
}

// calling returns the members whose programs have the callers of a load.
func (c *cluster) calling(l load) []member {
	forwards := c.kind == forwardName || c.kind == pipelineName
	callsEverywhere := c.kind == evensongName || forwards || l.isEverywhere
	switch {
	case callsEverywhere && l.callers != 1:
		return c.members
	case forwards: // a follower
		return c.members[(c.first+1)%len(c.members):][:1]
	}
	return c.members[c.first:][:1]
}

// rate measures the rate of a load, and its processor time.
func (b *bench) rate(ctx context.Context, c *cluster, l load, s setting, r *result) error {
	members := c.calling(l)
	keys := max(hotKeys, l.keys/len(members))
	if l.sharesKeys() {
		keys = max(hotKeys, l.keys)
	}
	_, err := run.Ask(ctx, programs(members), fmt.Sprint("keys ", l.name, " ", keys))
	if err != nil {
		return err
	}
	hasScene := scenes[l.step] != nil
	callers := func(i int) int { return max(1, (l.callers+l.each*s.Members+i)/len(members)) }
	var servers member // of the calling programs
	for i, m := range members {
		servers = append(servers, m[1:]...)
		if !hasScene {
			continue
		}
		_, err := m.program().Ask(ctx, fmt.Sprint("open ", l.name, " ", callers(i)))
		if err != nil {
			return err
		}
	}
	before := c.times()
	serverBefore := servers.time()
	for i, m := range members {
		err := m.program().Tell(fmt.Sprintf("run %s %d %v", l.name, callers(i), b.o.load))
		if err != nil {
			return err
		}
	}
	var counts []count
	err = c.timeSyncs(warm, func() (err error) {
		counts, err = run.Reports[count](ctx, programs(members), "")
		return err
	})
	if err != nil {
		return err
	}
	serverTime := servers.time() - serverBefore
	var all, most time.Duration
	for i, after := range c.times() {
		all, most = all+after-before[i], max(most, after-before[i])
	}
	var sum count
	for _, n := range counts {
		sum.Rate, sum.Total = sum.Rate+n.Rate, sum.Total+n.Total
	}
	r.add(perSecond, l.what, s, c.name, sum.Rate/1000)
	r.addSync(l.what, s, c)
	if slices.Contains(grpcKinds, c.kind) {
		r.add(called, l.what, s, c.name, serverTime.Seconds()*1e6/float64(sum.Total))
	}
	if l.callers != 1 || hasScene {
		r.add(busiest, l.what, s, c.name, most.Seconds()*1e6/float64(sum.Total))
		r.add(processor, l.what, s, c.name, all.Seconds()*1e6/float64(sum.Total))
	}
	if hasScene {
		_, err = run.Ask(ctx, programs(members), "close")
	}
	return err
}
