// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"time"

	"evensong/bench/run"
)

const (
	// The load of Safe messages: messages in flight for each member, and bytes that it may be ahead of the slowest
	// receiver.
	window = 200
	lead   = 4 << 20
	// warm is the time before a load counts.
	warm = 300 * time.Millisecond
)

// updates compares updates with Safe messages. The same daemons carry both in turn.
func (b *bench) updates(ctx context.Context) error {
	for _, n := range b.o.daemons {
		if err := b.on(n, b.updatesOf)(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) updatesOf(ctx context.Context, c *cluster) error {
	n := len(c.Daemons)
	members, err := c.startPrograms(ctx, "member")
	if err != nil {
		return err
	}
	programs, err := c.startPrograms(ctx, "program")
	if err != nil {
		return err
	}
	// Of each kind: messages or updates per second, processor time of all processes for each, and median latency of one
	// at a time. Times are in microseconds.
	var rate, cpu, single [2][]float64
	for round, kind := range run.Turns(b.o.pairs, 2) {
		b.Say("updates: %d daemons, round %d of %d, %s", n, round+1, b.o.pairs, [...]string{"Safe messages", "updates"}[kind])
		load := c.safe
		children := members
		if kind == 1 {
			load, children = c.puts, programs
		}
		each, used, p50, err := load(ctx, children)
		if err != nil {
			return err
		}
		rate[kind], single[kind] = append(rate[kind], each), append(single[kind], p50)
		cpu[kind] = append(cpu[kind], used.Seconds()*1e6/(each*b.o.load.Seconds()))
	}
	b.r.Add(fmt.Sprintf("%d daemons: Safe messages", n), "1/s", "", rate[0]...)
	b.r.Add("... updates", "1/s", "", rate[1]...)
	b.r.Add("... updates for each Safe message", "times", ">0.75", run.Ratios(rate[1], rate[0])...)
	b.r.Add("... processor time of a Safe message", "µs", "", cpu[0]...)
	b.r.Add("... of an update", "µs", "", cpu[1]...)
	b.r.Add("... of an update, compared with a Safe message", "times", "", run.Ratios(cpu[1], cpu[0])...)
	b.r.Add("... one Safe message at a time, p50", "µs", "", single[0]...)
	b.r.Add("... one update at a time, p50", "µs", "", single[1]...)
	b.r.Add("... compared with a Safe message", "times", "<1.2", run.Ratios(single[1], single[0])...)
	return nil
}

// safe measures Safe messages, which each member receives. It returns messages per second, processor time, and the
// median latency of one at a time.
func (c *cluster) safe(ctx context.Context, members []*run.Child) (rate float64, used time.Duration, p50 float64, err error) {
	one, _, err := measure[run.Report](ctx, c, members[:1], fmt.Sprintf("send safe %d 1 %d alone", c.o.bytes, lead), c.o.load)
	if err != nil {
		return 0, 0, 0, err
	}
	all, used, err := measure[run.Report](ctx, c, members, fmt.Sprintf("send safe %d %d %d together", c.o.bytes, window, lead), c.o.load)
	for _, r := range all {
		rate += float64(r.Own) / r.Seconds
	}
	return rate, used, one[0].P50, err
}

// puts measures updates of a map, of which each program has a copy. It returns the same figures as safe.
func (c *cluster) puts(ctx context.Context, programs []*run.Child) (rate float64, used time.Duration, p50 float64, err error) {
	one, _, err := measure[report](ctx, c, programs[:1], fmt.Sprintf("one %d", c.o.bytes), c.o.load)
	if err != nil {
		return 0, 0, 0, err
	}
	all, used, err := measure[report](ctx, c, programs, fmt.Sprintf("flood %d", c.o.bytes), c.o.load)
	for _, r := range append(all, one[0]) {
		if r.Failed+r.Unknown+r.Lost > 0 {
			return 0, 0, 0, fmt.Errorf("%d updates failed, %d have an unknown outcome, %d were lost: %q", r.Failed, r.Unknown, r.Lost, r.Problems)
		}
	}
	for _, r := range all {
		rate += float64(r.Done) / r.Seconds
	}
	return rate, used, one[0].P50, err
}

// measure has programs work for some time. It returns their reports, and the processor time of all processes.
func measure[T any](ctx context.Context, c *cluster, programs []*run.Child, command string, length time.Duration) ([]T, time.Duration, error) {
	if _, err := run.Ask(ctx, programs, command); err != nil {
		return nil, 0, err
	}
	if err := run.Pause(ctx, warm); err != nil {
		return nil, 0, err
	}
	if _, err := run.Ask(ctx, programs, "mark"); err != nil {
		return nil, 0, err
	}
	before := c.CPU()
	if err := run.Pause(ctx, length); err != nil {
		return nil, 0, err
	}
	used := c.CPU() - before
	reports, err := run.Reports[T](ctx, programs, "report")
	if err == nil {
		_, err = run.Ask(ctx, programs, "stop")
	}
	return reports, used, err
}
