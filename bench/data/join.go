// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"time"

	"evensong/bench/run"
)

// join lets a program open a large map while others update a small one by schedule.
func (b *bench) join(ctx context.Context, c *cluster) error {
	if _, err := c.startPrograms(ctx, "program"); err != nil {
		return err
	}
	b.Say("join: filling the map with %d MiB", b.o.mib)
	if _, err := b.open(ctx, c, b.o.mib); err != nil {
		return err
	}
	before, err := c.Daemons[0].Admin.Status(ctx)
	if err != nil {
		return err
	}
	if _, err := run.Ask(ctx, c.Programs, fmt.Sprintf("pace %d %d", b.o.bytes, max(b.o.rate/len(c.Programs), 1))); err != nil {
		return err
	}
	var tails [2][]float64
	var took []float64
	for i := range 2 * b.o.pairs {
		kind := i % 2 // always before, then during the join
		b.Say("join: round %d of %d, %s", i/2+1, b.o.pairs, [...]string{"before", "while a program joins"}[kind])
		if err := run.Pause(ctx, warm); err != nil {
			return err
		}
		if _, err := run.Ask(ctx, c.Programs, "mark"); err != nil {
			return err
		}
		if kind == 0 {
			err = run.Pause(ctx, b.o.load)
		} else {
			var d time.Duration
			d, err = b.open(ctx, c, 0)
			took = append(took, d.Seconds())
		}
		if err != nil {
			return err
		}
		sum, err := c.counted(ctx)
		if err != nil {
			return err
		}
		if sum.Done == 0 || sum.Failed+sum.Unknown > 0 {
			return fmt.Errorf("%d updates took effect, %d failed", sum.Done, sum.Failed+sum.Unknown)
		}
		tails[kind] = append(tails[kind], sum.P99/1e3)
	}
	after, err := c.Daemons[0].Admin.Status(ctx)
	if err != nil {
		return err
	}
	b.r.Add(fmt.Sprintf("%d updates/s: p99", b.o.rate), "ms", "", tails[0]...)
	b.r.Add(fmt.Sprintf("... while a program opens a map of %d MiB", b.o.mib), "ms", "", tails[1]...)
	b.r.Add("... of the one before", "times", "<2", run.Ratios(tails[1], tails[0])...)
	b.r.Add("... until the program has its copy", "s", "", took...)
	b.r.Add("... membership changes of the daemons", "", "<1", float64(after.Order.MembershipChanges-before.Order.MembershipChanges))
	return nil
}

// open has a process of low priority open the large map, and first fill it with fill MiB. It returns the time until the
// process has its copy.
func (b *bench) open(ctx context.Context, c *cluster, fill int) (time.Duration, error) {
	args := []string{run.Self(), "joiner", "unix:" + c.Daemons[0].Unix, strconv.Itoa(fill)}
	if nice, err := exec.LookPath("nice"); err == nil && fill == 0 {
		args = append([]string{nice, "-n", "19"}, args...)
	}
	p, err := b.Start(b.Dir, "joiner", nil, args...)
	if err != nil {
		return 0, err
	}
	defer p.Stop()
	var times [2]time.Duration
	for i := range times { // the map is open, the map is full
		answer, err := p.Ask(ctx, "")
		if err != nil {
			return 0, fmt.Errorf("open the large map: %w", err)
		}
		if times[i], err = time.ParseDuration(answer); err != nil {
			return 0, err
		}
	}
	return times[0], nil
}

// runJoiner is the role "joiner": ADDRESS MIB. It opens the large map, fills it, and prints the time after each.
func runJoiner(ctx context.Context, args []string, _ io.Reader, out io.Writer) error {
	mib, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}
	start := time.Now()
	s, m, err := run.OpenMap[[]byte](ctx, args[0], space, "large")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, time.Since(start))
	const each = 4096 // bytes of the daemons' memory for an entry, at most
	for i := range mib << 20 / each {
		if err := m.PutAsync(ctx, strconv.Itoa(i), make([]byte, each-200)); err != nil {
			return err
		}
	}
	err = s.Close()
	fmt.Fprintln(out, time.Since(start))
	return err
}
