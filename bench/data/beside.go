// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"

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
		middle, tail, err := c.paced(ctx)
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

// paced has members send messages and programs update a small map, both by schedule. It returns the means of the
// members' latencies, in microseconds.
func (c *cluster) paced(ctx context.Context) (p50, p99 float64, err error) {
	n := len(c.Daemons)
	members, programs := c.Programs[:n], c.Programs[n:]
	each := max(c.o.rate/n, 1)
	if _, err := run.Ask(ctx, programs, fmt.Sprintf("pace %d %d", c.o.bytes, each)); err != nil {
		return 0, 0, err
	}
	reports, _, err := measure[run.Report](ctx, c, members, fmt.Sprintf("pace agreed %d %d", c.o.bytes, each), besideTime*c.o.load)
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
