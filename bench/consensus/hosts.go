// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"
)

// A condition is a run of the deployments with fixed flags, which gives rows of one table.
type condition struct {
	part   string
	flags  string
	remark string // ends the title of each row
}

const (
	onlyWrites   = "-parts throughput -writes 100 -modes quorum -against raft "
	limitedLinks = onlyWrites + "-time 2s -keys 1000 "
	slowSyncs    = onlyWrites + "-in 3-1ms -sync 5ms "
	allStores    = "-in 3-1ms -against machine,machine-keys,raft "
)

// conditions are those of real hosts. On limited links, Raft is at its best with fewer callers than Evensong.
var conditions = []condition{
	{linksPart, limitedLinks + "-in 3-100mbit,5-100mbit -bytes 1024 -callers 128,512", ""},
	{linksPart, limitedLinks + "-in 3-100mbit -bytes 1024 -callers 512 -lopsided", ""},
	{linksPart, onlyWrites + "-in 3-100mbit -bytes 16384 -callers 12,64 -keys 64 -time 2s", ""},
	{syncsPart, slowSyncs + "-callers 1 -lopsided", ", 1 caller"},
	{syncsPart, slowSyncs + "-callers 256", ", 256 callers"},
	{syncsPart, slowSyncs + "-callers 4096", ", 4,096 callers"},
	{busyPart, allStores + "-parts latency -writes 5 -callers 1 -rate 12000", ""},
	{machinePart, allStores + "-parts throughput -writes 5,100 -modes lease -callers 256", ", 256 callers"},
	{machinePart, allStores + "-parts throughput -writes 5,100 -modes lease -callers 4096", ", 4,096 callers"},
}

// conditionTables has the tables that each part keeps, with their new names.
var conditionTables = map[string]map[string]string{
	linksPart:   {throughputTable: "thousand writes a second on limited links", linkTable: linkTable},
	syncsPart:   {throughputTable: "thousand writes a second with slow syncs"},
	busyPart:    {usualLatencyTable: "ms at 12,000 requests a second, p50 / p99"},
	machinePart: {throughputTable: "thousand requests a second, same machine"},
}

// deployments returns the run of a condition.
func (c condition) deployments(rounds int) (*deployments, error) {
	d, flags := &deployments{}, flag.NewFlagSet("", flag.ContinueOnError)
	d.Flags(flags)
	err := flags.Parse(append(strings.Fields(c.flags), "-rounds", strconv.Itoa(rounds)))
	if err != nil {
		return nil, err
	}
	return d, d.Check()
}

// compareUnder measures a condition. The completed rows count despite an error.
func (d *deployments) compareUnder(ctx context.Context, c condition) error {
	inner, err := c.deployments(d.rounds)
	if err != nil {
		return err
	}
	_, err = inner.Measure(ctx, d.bench.Bench)
	for _, e := range inner.sheet.Entries {
		e.Table = conditionTables[c.part][e.Table]
		if e.Table == "" {
			continue
		}
		e.Row += c.remark
		d.sheet.add(e)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", c.flags, err)
	}
	return nil
}
