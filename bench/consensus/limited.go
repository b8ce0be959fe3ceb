// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"evensong/internal/testing/testcluster"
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
			e.Table = limitedTable
			d.sheet.add(e)
		}
	}
	return errors.Join(failed...)
}

// limitLinks connects the hosts by a switch, and limits each cable in both directions.
func limitLinks(w *testcluster.Network, mbit int) error {
	limit := func(namespace, device string) error {
		return testcluster.Run("", "tc", "-n", namespace, "qdisc", "add", "dev", device, "root", "tbf",
			"rate", fmt.Sprint(mbit, "mbit"), "burst", "16kb", "latency", "50ms")
	}
	err := w.Connect()
	for i := 0; i < len(w.Hosts) && err == nil; i++ {
		err = errors.Join(limit(w.Hosts[i], "e0"), limit(w.Switch, testcluster.Port(i)))
	}
	return err
}
