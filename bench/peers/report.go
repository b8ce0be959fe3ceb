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
	Wanted        int     `json:",omitempty"` // number of pairs without the interrupt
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
	Sweep       []swept  `json:",omitempty"`
	Figures     []figure `json:",omitempty"`
	Failed      []string `json:",omitempty"` // measurements that failed
	Problems    []string `json:",omitempty"` // faults of Evensong that a complete measurement has shown
	Interrupted bool     `json:",omitempty"` // some measurements are missing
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

var titles = []string{"nodes", "bytes", "first", "second", "figure", "first", "second", "ratio", "least to most (of)"}

func (r *row) cells() []string {
	return []string{fmt.Sprint(r.Nodes), fmt.Sprint(r.Bytes), r.What, r.Against, r.Figure,
		run.Number(run.Median(r.First)), run.Number(run.Median(r.Second)), run.Number(r.Median), r.spread()}
}

// tables returns all tables with content.
func (r *result) tables() []run.Table {
	rows := func(list []row) (t run.Table) {
		for i := range list {
			t = append(t, list[i].cells())
		}
		return t
	}
	var sweep run.Table
	for i := range r.Sweep {
		sweep = append(sweep, r.Sweep[i].cells())
	}
	var figures run.Table
	for _, f := range r.Figures {
		least, most := run.Number(slices.Min(f.Values)), run.Number(slices.Max(f.Values))
		spread := fmt.Sprintf("%s to %s (%d)", least, most, len(f.Values))
		figures = append(figures, []string{f.What, run.Number(run.Median(f.Values)), spread})
	}
	var tables []run.Table
	for _, t := range []struct {
		titles []string
		rows   run.Table
	}{{titles, rows(r.Rows)}, {sweepTitles, sweep}, {figureTitles, figures}} {
		if len(t.rows) > 0 {
			tables = append(tables, append(run.Table{t.titles}, t.rows...))
		}
	}
	return tables
}

var (
	sweepTitles  = []string{"nodes", "bytes", "sweep", "messages/s per receiver"}
	figureTitles = []string{"figure", "median", "least to most (of)"}
)

func (s *swept) cells() []string {
	return []string{fmt.Sprint(s.Nodes), fmt.Sprint(s.Bytes), s.System, run.Number(s.Rate)}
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
