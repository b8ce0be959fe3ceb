// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/bench/run"
	"evensong/replicated"
)

// countersPerDaemon is the number of callers whose first choice is the same daemon.
const countersPerDaemon = 4

// measureRestarts finds the longest update while three daemons with their data in memory restart or die in turn.
func (d *deployments) measureRestarts(ctx context.Context) error {
	return d.bench.WithCluster(func(c *run.Cluster) error { return d.restartUnderLoad(ctx, c) })
}

func (d *deployments) restartUnderLoad(ctx context.Context, c *run.Cluster) error {
	err := c.StartVoters(ctx, 3, "memory", nil)
	if err != nil {
		return err
	}
	measure := func(row string, restarts int, end func(*run.Child)) error {
		d.bench.Say("%s", row)
		longest, err := longestUpdate(ctx, c.Daemons, func() error { return restartInTurn(ctx, c, restarts, end) })
		if err == nil {
			d.sheet.add(single(restartTable, row, "longest", run.Milliseconds(longest)))
		}
		return err
	}
	for range d.rounds {
		err := measure("each daemon restarts in turn", len(c.Daemons), (*run.Child).Stop)
		if err != nil {
			return err
		}
	}
	return measure(fmt.Sprint(d.kills, " kills"), d.kills, (*run.Child).Kill)
}

// restartInTurn ends the next daemon when all voters are complete.
func restartInTurn(ctx context.Context, c *run.Cluster, restarts int, end func(*run.Child)) error {
	for i := range restarts {
		d := c.Daemons[i%len(c.Daemons)]
		end(d.Child)
		err := d.Start()
		if err == nil {
			err = c.AwaitComplete(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// longestUpdate lets callers at all daemons add to counters during disturb. They fail over to the next daemon.
func longestUpdate(ctx context.Context, daemons []*run.Daemon, disturb func() error) (time.Duration, error) {
	var addresses []string
	for _, d := range daemons {
		addresses = append(addresses, "unix:"+d.Unix)
	}
	var counters []*replicated.Counter
	for i := range addresses {
		space, err := replicated.Open(ctx, strings.Join(slices.Concat(addresses[i:], addresses[:i]), ","), "counters")
		if err != nil {
			return 0, err
		}
		defer space.Close()
		for range countersPerDaemon {
			counters = append(counters, space.Counter(fmt.Sprint(len(counters))))
		}
	}
	longest := make([]time.Duration, len(counters))
	var stops []func() error
	for i, counter := range counters {
		stops = append(stops, run.Background(ctx, func(running context.Context) (err error) {
			longest[i], err = keepCounting(ctx, counter, func() bool { return running.Err() != nil })
			return err
		}))
	}
	err := disturb()
	for _, stop := range stops {
		err = errors.Join(err, stop())
	}
	return slices.Max(longest), err
}

// keepCounting is the only caller of its counter. So each result must be one more than the last one, plus at most the
// updates with an unknown outcome.
func keepCounting(ctx context.Context, c *replicated.Counter, hasEnded func() bool) (longest time.Duration, err error) {
	least, err := c.Get(ctx)
	if err != nil {
		return 0, err
	}
	for unknown := int64(0); !hasEnded(); {
		begin := time.Now()
		n, err := c.Add(ctx, 1)
		longest = max(longest, time.Since(begin))
		switch {
		case errors.Is(err, replicated.ErrUnknown):
			unknown++
		case err != nil:
			return 0, err
		case n <= least || n > least+1+unknown:
			return 0, fmt.Errorf("a counter is %d, want %d or up to %d more", n, least+1, unknown)
		default:
			least, unknown = n, 0
		}
	}
	n, err := c.Get(ctx)
	if err == nil && n < least {
		err = fmt.Errorf("a counter is %d at the end, want %d", n, least)
	}
	return longest, err
}
