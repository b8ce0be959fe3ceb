// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
)

// linkFlags have the rows for limited links, on which Raft is at its best with fewer callers than Evensong.
var linkFlags = []string{
	"-in 3-100mbit,5-100mbit -keys 1000 -bytes 1024 -callers 128,512",
	"-in 3-100mbit -keys 1000 -bytes 1024 -callers 512 -lopsided",
	"-in 3-100mbit -keys 64 -bytes 16384 -callers 12,64",
}

// onLinks returns the run of an element of linkFlags.
func onLinks(row string, rounds int) (*deployments, error) {
	d, flags := &deployments{}, flag.NewFlagSet("", flag.ContinueOnError)
	d.Flags(flags)
	const common = "-parts throughput -writes 100 -modes quorum -against raft -time 2s"
	err := flags.Parse(strings.Fields(fmt.Sprint(common, " -rounds ", rounds, " ", row)))
	if err != nil {
		return nil, err
	}
	return d, d.Check()
}

// compareOnLinks measures all rows of linkFlags. The completed rows count despite an error.
func (d *deployments) compareOnLinks(ctx context.Context) error {
	var failed []error
	for _, row := range linkFlags {
		inner, err := onLinks(row, d.rounds)
		if err != nil {
			return err
		}
		_, err = inner.Measure(ctx, d.bench.Bench)
		failed = append(failed, err)
		for _, e := range inner.sheet.Entries {
			if e.Table == throughputTable {
				e.Table = limitedTable
			}
			d.sheet.add(e)
		}
	}
	return errors.Join(failed...)
}
