// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strconv"

	"evensong/bench/run"
	"evensong/release/source"
)

// The releases to compare with, unless -before names a commit.
const (
	lastWithoutData = "2c9308f"
	firstWithData   = "9a6e7e61"
)

// idle compares ordinary messages of daemons with replicated data, which no program uses, with those of an earlier
// commit.
func (b *bench) idle(ctx context.Context) error {
	commit := cmp.Or(b.o.before, lastWithoutData)
	b.Say("idle: building commit %s", commit)
	old, err := b.buildCommit(ctx, commit)
	if err != nil {
		return err
	}
	before, err := b.Ring(ctx, b.o.daemons[0], func(d *run.Daemon) { d.Args[0] = old })
	if err != nil {
		return err
	}
	defer run.Stop(before)
	c, err := b.startCluster(ctx, b.o.daemons[0], nil)
	if err != nil {
		return err
	}
	defer c.Stop()
	rings := [2][]*run.Daemon{before, c.Daemons}
	var rates [2][]float64
	for round, kind := range run.Turns(b.o.pairs, 2) {
		b.Say("idle: round %d of %d, %s", round+1, b.o.pairs, [...]string{"earlier commit", "with replicated data"}[kind])
		l, err := b.Load(ctx, rings[kind], "max", "--bytes", strconv.Itoa(b.o.bytes), "--time", b.o.load.String())
		if err != nil {
			return run.Explain(err, rings[kind])
		}
		rates[kind] = append(rates[kind], l.Messages.PerSecond)
	}
	b.r.Add("messages of commit "+commit, "1/s", "", rates[0]...)
	b.r.Add("... with replicated data that is not used", "1/s", "", rates[1]...)
	b.r.Add("... of the earlier commit", "times", ">0.98", run.Ratios(rates[1], rates[0])...)
	return nil
}

// buildCommit builds the program of an earlier commit from a copy of its files.
func (b *bench) buildCommit(ctx context.Context, commit string) (string, error) {
	dir, program := filepath.Join(b.Dir, commit), filepath.Join(b.Dir, "evensong-"+commit)
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	top, err := run.Source(ctx)
	if err != nil {
		return "", err
	}
	if err := source.Export(top, commit, dir); err != nil {
		return "", err
	}
	return program, run.Command(ctx, dir, "go", "build", "-o", program, "./cmd/evensong")
}
