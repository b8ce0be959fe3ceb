// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"slices"

	"evensong/bench/run"
)

// A figure has the runs of a measurement of Evensong alone.
type figure struct {
	What   string
	Values []float64
}

type result struct {
	pairs, sweep run.Table // without their titles
	figures      []figure
	failed       run.Table // a row for each measurement that failed
	problems     []error   // faults of Evensong that a complete measurement has shown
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

// add adds a run to a figure.
func (r *result) add(what string, value float64) {
	i := slices.IndexFunc(r.figures, func(f figure) bool { return f.What == what })
	if i < 0 {
		i = len(r.figures)
		r.figures = append(r.figures, figure{What: what})
	}
	r.figures[i].Values = append(r.figures[i].Values, value)
}

// tables returns all tables with content.
func (r *result) tables() (list []run.Table) {
	add := func(rows run.Table, titles ...string) {
		if len(rows) > 0 {
			list = append(list, append(run.Table{titles}, rows...))
		}
	}
	var figures run.Table
	for _, f := range r.figures {
		figures = append(figures, append([]string{f.What}, summary(f.Values)...))
	}
	add(r.pairs, "nodes", "bytes", "first", "second", "figure", "first", "second", "ratio", "least to most (of)")
	add(r.sweep, "nodes", "bytes", "sweep", rateFigure)
	add(figures, "figure", "median", "least to most (of)")
	add(r.failed, "not measured")
	return list
}

// err reports the failures and the problems.
func (r *result) err() error {
	err := errors.Join(r.problems...)
	if len(r.failed) > 0 {
		return errors.Join(fmt.Errorf("%d measurements failed", len(r.failed)), err)
	}
	return err
}
