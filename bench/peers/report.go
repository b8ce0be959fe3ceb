// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"

	"evensong/bench/run"
)

// row is one figure of two systems that had turns.
type row struct {
	Nodes, Bytes  int
	What, Against string
	Figure        string
	First, Second []float64 // of each pair
	Ratio         []float64
	Median        float64 // of the ratios
	Wanted        int     // number of pairs without the interrupt
}

// ratio computes the ratios of all pairs.
func (r *row) ratio() {
	r.Ratio = run.Ratios(r.First, r.Second)
	r.Median = run.Median(r.Ratio)
}

// spread is the range of the ratios.
func (r *row) spread() string {
	of := fmt.Sprint(len(r.Ratio))
	if r.Wanted > 0 {
		of += fmt.Sprintf(" of %d pairs, interrupted", r.Wanted)
	}
	return fmt.Sprintf("%s to %s (%s)", run.Number(slices.Min(r.Ratio)), run.Number(slices.Max(r.Ratio)), of)
}

// swept is the result of one candidate in the sweep of corosync.
type swept struct {
	Nodes, Bytes int
	System       string
	Rate         float64
}

// A figure has the runs of a measurement of Evensong alone.
type figure struct {
	What   string
	Values []float64
}

type result struct {
	run.Origin
	Rows        []row
	Sweep       []swept
	Figures     []figure
	Failed      []string // measurements that failed
	Problems    []string // faults of Evensong that a complete measurement has shown
	Interrupted bool     // some measurements are missing
}

// add adds a run to a figure.
func (r *result) add(what string, value float64) {
	i := slices.IndexFunc(r.Figures, func(f figure) bool { return f.What == what })
	if i < 0 {
		i = len(r.Figures)
		r.Figures = append(r.Figures, figure{What: what})
	}
	r.Figures[i].Values = append(r.Figures[i].Values, value)
}

const interrupted = "interrupted: the other comparisons are missing"

// empty reports whether nothing was measured.
func (r *result) empty() bool { return len(r.Rows)+len(r.Sweep)+len(r.Figures) == 0 }

func (r *row) cells() []string {
	return []string{fmt.Sprint(r.Nodes), fmt.Sprint(r.Bytes), r.What, r.Against, r.Figure,
		run.Number(run.Median(r.First)), run.Number(run.Median(r.Second)), run.Number(r.Median), r.spread()}
}

// tables returns all tables with content.
func (r *result) tables() []run.Table {
	pairs := run.Table{{"nodes", "bytes", "first", "second", "figure", "first", "second", "ratio", "least to most (of)"}}
	for _, x := range r.Rows {
		pairs = append(pairs, x.cells())
	}
	sweep := run.Table{{"nodes", "bytes", "sweep", rateFigure}}
	for _, s := range r.Sweep {
		sweep = append(sweep, []string{fmt.Sprint(s.Nodes), fmt.Sprint(s.Bytes), s.System, run.Number(s.Rate)})
	}
	figures := run.Table{{"figure", "median", "least to most (of)"}}
	for _, f := range r.Figures {
		least, most := run.Number(slices.Min(f.Values)), run.Number(slices.Max(f.Values))
		spread := fmt.Sprintf("%s to %s (%d)", least, most, len(f.Values))
		figures = append(figures, []string{f.What, run.Number(run.Median(f.Values)), spread})
	}
	return slices.DeleteFunc([]run.Table{pairs, sweep, figures}, func(t run.Table) bool { return len(t) == 1 })
}

// Markdown implements run.Result.
func (r *result) Markdown() string {
	s := r.InMarkdown(r.tables()...)
	for _, f := range r.Failed {
		s += fmt.Sprintf("\nNot measured: %s.\n", f)
	}
	if r.Interrupted {
		s += "\nThis run was " + interrupted + ".\n"
	}
	return s
}

// Text implements run.Result.
func (r *result) Text() string {
	s := r.InText(r.tables()...)
	for _, f := range r.Failed {
		s += fmt.Sprintf("\nnot measured: %s\n", f)
	}
	if r.Interrupted {
		s += "\n" + interrupted + "\n"
	}
	return s
}
