// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"

	"evensong/bench/run"
)

type result struct {
	pairs, sweep run.Table // without their titles
	headlines    run.Table // the manual's table
	failed       run.Table // a row for each measurement that failed
}

// addPairs adds the row of a figure that two systems have measured in turns.
func (r *result) addPairs(label []string, first, second []float64) {
	if slices.Max(first) == 0 || slices.Max(second) == 0 {
		return // not measured
	}
	medians := []string{run.Number(run.Median(first)), run.Number(run.Median(second))}
	r.pairs = append(r.pairs, slices.Concat(label, medians, summary(run.Ratios(first, second))))
}

// summary returns the cells for the median and the range of some values.
func summary(values []float64) []string {
	least, most := run.Number(slices.Min(values)), run.Number(slices.Max(values))
	return []string{run.Number(run.Median(values)), fmt.Sprintf("%s to %s (%d)", least, most, len(values))}
}

// addHeadline adds the main figures of the first system, and compares its throughput with the second one's.
func (r *result) addHeadline(bytes int, samples [2][]sample) {
	median := func(of func(sample) float64) string { return run.Rounded(run.Median(values(samples[0], of))) }
	rate := func(s sample) float64 { return s.rate }
	ratios := run.Ratios(values(samples[0], rate), values(samples[1], rate))
	r.headlines = append(r.headlines, []string{
		fmt.Sprint(bytes), median(rate), median(func(s sample) float64 { return s.cpu }),
		median(func(s sample) float64 { return s.p50 / 1000 }) + " / " +
			median(func(s sample) float64 { return s.p99 / 1000 }),
		fmt.Sprintf("%s (%s to %s)", run.Rounded(run.Median(ratios)), run.Rounded(slices.Min(ratios)),
			run.Rounded(slices.Max(ratios))),
	})
}

func values(samples []sample, of func(sample) float64) (list []float64) {
	for _, s := range samples {
		list = append(list, of(s))
	}
	return list
}

// tables returns all tables with content.
func (r *result) tables() (list []run.Table) {
	add := func(rows run.Table, titles ...string) {
		if len(rows) > 0 {
			list = append(list, append(run.Table{titles}, rows...))
		}
	}
	add(r.pairs, "nodes", "bytes", "first", "second", "figure", "first", "second", "ratio", "least to most (of)")
	add(r.sweep, "nodes", "bytes", "sweep", rateFigure)
	add(r.headlines, "bytes of a message", "messages/s to each member", "CPU µs per delivery",
		"latency in ms, p50 / p99", "throughput as a multiple of the peer's")
	add(r.failed, "not measured")
	return list
}

// err reports the failures.
func (r *result) err() error {
	if len(r.failed) > 0 {
		return fmt.Errorf("%d measurements failed", len(r.failed))
	}
	return nil
}
