// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"evensong/bench/run"
)

// besideTime is how many times longer the loads of part beside are, so that daemons with large maps collect garbage.
const besideTime = 10

// beside compares the latency of ordinary messages at daemons with a large map with that at daemons without.
func (b *bench) beside(ctx context.Context) error {
	var rings [2]*cluster
	for kind := range rings {
		c, err := b.startCluster(ctx, b.o.daemons[0], func(d *run.Daemon) {
			d.Env = []string{"GODEBUG=gctrace=1"} // the log shows each garbage collection
		})
		if err != nil {
			return err
		}
		defer c.Stop()
		if _, err = c.startPrograms(ctx, "member"); err == nil {
			_, err = c.startPrograms(ctx, "program")
		}
		if err == nil && kind == 1 {
			b.Say("beside: filling the map with %d MiB", b.o.mib)
			_, err = b.open(ctx, c, b.o.mib)
		}
		if err != nil {
			return c.Explain(err)
		}
		rings[kind] = c
	}
	var p50, p99 [2][]float64
	var collections []float64
	for round, kind := range run.Turns(b.o.pairs, 2) {
		b.Say("beside: round %d of %d, %s", round+1, b.o.pairs, [...]string{"without data", "with data"}[kind])
		c := rings[kind]
		before := c.collections()
		middle, tail, err := c.paced(ctx, fmt.Sprintf("pace %d %d", b.o.bytes, c.eachRate()), besideTime*b.o.load)
		if err != nil {
			return c.Explain(err)
		}
		p50[kind], p99[kind] = append(p50[kind], middle), append(p99[kind], tail)
		if kind == 1 {
			collections = append(collections, float64(c.collections()-before))
		}
	}
	b.r.Add(fmt.Sprintf("%d messages/s beside as many updates: p50", b.o.rate), "µs", "", p50[0]...)
	b.r.Add("... p99", "µs", "", p99[0]...)
	b.r.Add(fmt.Sprintf("... with %d MiB of data in each daemon: p50", b.o.mib), "µs", "", p50[1]...)
	b.r.Add("... p99", "µs", "", p99[1]...)
	b.r.Add("... p99 compared with that without data", "times", "<1.2", run.Ratios(p99[1], p99[0])...)
	b.r.Add("... garbage collections in a run, all daemons", "", "", collections...)
	return nil
}

// flood compares the latency of ordinary messages beside a flood of updates with that at daemons of an earlier commit.
func (b *bench) flood(ctx context.Context) error {
	commit := cmp.Or(b.o.before, firstWithData)
	b.Say("flood: building commit %s", commit)
	old, err := b.buildCommit(ctx, commit)
	if err != nil {
		return err
	}
	var rings [2]*cluster
	for kind, edit := range []func(*run.Daemon){func(d *run.Daemon) { d.Args[0] = old }, nil} {
		c, err := b.startCluster(ctx, b.o.daemons[0], edit)
		if err != nil {
			return err
		}
		defer c.Stop()
		for _, role := range []string{"member", "program"} {
			if _, err = c.startPrograms(ctx, role); err != nil {
				return c.Explain(err)
			}
		}
		rings[kind] = c
	}
	var p99 [2][]float64
	for round, kind := range run.Turns(b.o.pairs, 2) {
		b.Say("flood: round %d of %d, %s", round+1, b.o.pairs, [...]string{"earlier commit", "this checkout"}[kind])
		_, tail, err := rings[kind].paced(ctx, fmt.Sprint("flood ", b.o.bytes), b.o.load)
		if err != nil {
			return rings[kind].Explain(err)
		}
		p99[kind] = append(p99[kind], tail)
	}
	b.r.Add(fmt.Sprintf("%d messages/s beside a flood of updates: p99", b.o.rate), "µs", "", p99[1]...)
	b.r.Add("... compared with commit "+commit, "times", "<1.2", run.Ratios(p99[1], p99[0])...)
	return nil
}

// eachRate is the share of one daemon's program in -rate.
func (c *cluster) eachRate() int { return max(c.o.rate/len(c.Daemons), 1) }

// paced has members send messages by schedule, while programs carry out a command. It returns the means of the members'
// latencies, in microseconds.
func (c *cluster) paced(ctx context.Context, command string, d time.Duration) (p50, p99 float64, err error) {
	n := len(c.Daemons)
	members, programs := c.Programs[:n], c.Programs[n:]
	if _, err := run.Ask(ctx, programs, command); err != nil {
		return 0, 0, err
	}
	reports, _, err := measure[run.Report](ctx, c, members, fmt.Sprintf("pace agreed %d %d", c.o.bytes, c.eachRate()), d)
	if err != nil {
		return 0, 0, err
	}
	for _, r := range reports {
		p50 += r.P50 / float64(n)
		p99 += r.P99 / float64(n)
	}
	_, err = run.Ask(ctx, programs, "stop")
	return p50, p99, err
}

// collections is the number of garbage collections of all daemons.
func (c *cluster) collections() int {
	n := 0
	for _, d := range c.Daemons {
		log, _ := os.ReadFile(d.Log)
		n += bytes.Count(log, []byte("\ngc "))
	}
	return n
}
