// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"time"

	"evensong/bench/run"
)

// startCounting starts programs that add to counters while daemons end.
func (c *cluster) startCounting(ctx context.Context) error {
	programs, err := c.startPrograms(ctx, "program")
	if err == nil {
		_, err = run.Ask(ctx, programs, "count 4")
	}
	return err
}

// rolling restarts all daemons in order, one after the other.
func (b *bench) rolling(ctx context.Context, c *cluster) error {
	if err := c.startCounting(ctx); err != nil {
		return err
	}
	var done, longest, p99, failed []float64
	for round := range b.o.rolls {
		if _, err := run.Ask(ctx, c.Programs, "mark"); err != nil {
			return err
		}
		for _, d := range c.Daemons {
			b.Say("rolling: round %d of %d, %s restarts", round+1, b.o.rolls, d.Name)
			d.Stop()
			if err := c.restart(ctx, d); err != nil {
				return err
			}
		}
		if round == b.o.rolls-1 { // updates in flight count when they end
			if _, err := run.Ask(ctx, c.Programs, "stop"); err != nil {
				return err
			}
		}
		sum, err := c.counted(ctx)
		if err != nil {
			return err
		}
		done = append(done, float64(sum.Done))
		longest, p99 = append(longest, sum.Longest/1e3), append(p99, sum.P99/1e3)
		failed = append(failed, float64(sum.Failed+sum.Unknown+sum.Lost))
	}
	b.r.Add("rolling restart: longest time of an update", "ms", "<1000", longest...)
	b.r.Add("... p99", "ms", "", p99...)
	b.r.Add("... updates", "", "", done...)
	b.r.Add("... updates that failed", "", "<1", failed...)
	return nil
}

// kills kills one daemon after the other. Before the next one, it waits until all voters are complete.
func (b *bench) kills(ctx context.Context, c *cluster) error {
	if err := c.startCounting(ctx); err != nil {
		return err
	}
	var again []float64
	for i := range b.o.kills {
		d := c.Daemons[i%len(c.Daemons)]
		b.Say("kills: %d of %d, %s", i+1, b.o.kills, d.Name)
		start := time.Now()
		d.Kill()
		if err := c.restart(ctx, d); err != nil {
			return err
		}
		again = append(again, time.Since(start).Seconds())
	}
	if _, err := run.Ask(ctx, c.Programs, "stop"); err != nil {
		return err
	}
	sum, err := c.counted(ctx)
	if err != nil {
		return err
	}
	b.r.Add(fmt.Sprintf("%d daemons killed: acknowledged updates", b.o.kills), "", "", float64(sum.Done))
	b.r.Add("... of them lost", "", "<1", float64(sum.Lost))
	b.r.Add("... updates with an unknown outcome", "", "", float64(sum.Unknown))
	b.r.Add("... updates that failed", "", "", float64(sum.Failed))
	b.r.Add("... longest time of an update", "ms", "", sum.Longest/1e3)
	b.r.Add("... from the kill until all voters are complete", "s", "", again...)
	return nil
}

// restart starts a daemon that has ended, and waits until all voters are complete.
func (c *cluster) restart(ctx context.Context, d *run.Daemon) error {
	if err := d.Start(); err != nil {
		return err
	}
	return c.AwaitComplete(ctx)
}

// counted adds up the reports of all programs. Of times it has the longest. It prints problems, and continues.
func (c *cluster) counted(ctx context.Context) (sum report, err error) {
	all, err := run.Reports[report](ctx, c.Programs, "report")
	for _, r := range all {
		sum.Done, sum.Unknown, sum.Failed, sum.Lost = sum.Done+r.Done, sum.Unknown+r.Unknown, sum.Failed+r.Failed, sum.Lost+r.Lost
		sum.P50, sum.P99, sum.Longest = max(sum.P50, r.P50), max(sum.P99, r.P99), max(sum.Longest, r.Longest)
		for _, p := range r.Problems {
			c.Note("%s", p)
		}
	}
	return sum, err
}
