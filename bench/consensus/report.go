// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"evensong/bench/run"
)

// series has the values of one system in the rounds of one measurement.
type series struct {
	Unit, What, System string
	In                 setting
	Values             []float64
}

// The units, each of which has a table.
const (
	perSecond = "thousands per second"
	called    = "µs of processor time, called servers"
	busiest   = "µs of processor time, busiest member"
	processor = "µs of processor time, all members"
	slowShare = "% of reads with WithLatest above 25 µs"
	waiting   = "milliseconds without an update"

	leaderless = "milliseconds without a leading program"

	inTime    = "successful writes per second"
	notInTime = "failed writes per second"

	loadSyncs  = syncPrefix
	faultSyncs = syncPrefix + " during a fault"
)

// figure is the number in the series' cell.
func (s *series) figure() float64 {
	if strings.HasPrefix(s.Unit, syncPrefix) {
		return slices.Max(s.Values)
	}
	return run.Median(s.Values)
}

// cost is lower for the better series.
func (s *series) cost() float64 {
	if s.Unit == perSecond || s.Unit == inTime {
		return -s.figure()
	}
	return s.figure()
}

// result has all measurements, in the order of time.
type result struct {
	run.Origin
	Series []*series
	Tables []run.Table // for JSON, so that one run gives both the values and the tables

	o *options
}

func (r *result) find(unit, what string, in setting, system string) *series {
	i := slices.IndexFunc(r.Series, func(s *series) bool {
		return s.Unit == unit && s.What == what && s.In == in && s.System == system
	})
	if i < 0 {
		return nil
	}
	return r.Series[i]
}

func (r *result) add(unit, what string, in setting, system string, value float64) {
	s := r.find(unit, what, in, system)
	if s == nil {
		s = &series{unit, what, system, in, nil}
		r.Series = append(r.Series, s)
	}
	s.Values = append(s.Values, value)
}

// shown returns the series of a system in a row, or nil. It can be a series of another row: see load.best.
func (r *result) shown(unit string, row load, in setting, of system) *series {
	if row.name != "" && !r.o.shows(row, in) {
		return nil
	}
	if row.best == nil || of.kind == evensongName {
		return r.find(unit, row.what, in, of.name)
	}
	var found []*series
	for _, l := range loads {
		if s := r.find(unit, l.what, in, of.name); s != nil && slices.Contains(row.best, l.name) {
			found = append(found, s)
		}
	}
	return best(found)
}

// best returns the series with the best median, or nil without any.
func best(found []*series) *series {
	if found == nil {
		return nil
	}
	return slices.MinFunc(found, func(a, b *series) int { return cmp.Compare(a.cost(), b.cost()) })
}

// cell has the figures of all systems, the best of them in bold. It is empty if no system has one.
func (r *result) cell(unit string, row load, in setting) string {
	var cells []string
	bold, least := -1, math.Inf(1)
	for i, system := range r.o.systems {
		s := r.shown(unit, row, in, system)
		if s == nil {
			cells = append(cells, "–")
			continue
		}
		cells = append(cells, run.Number(s.figure()))
		if s.cost() < least {
			bold, least = i, s.cost()
		}
	}
	if bold < 0 {
		return ""
	}
	cells[bold] = "**" + cells[bold] + "**"
	return strings.Join(cells, " / ")
}

// ratio says how many times better the first system is than another: the median of the rounds, and their range.
func (r *result) ratio(unit string, row load, in setting, other system) string {
	a, b := r.shown(unit, row, in, r.o.systems[0]), r.shown(unit, row, in, other)
	if a == nil || b == nil {
		return ""
	}
	if unit != perSecond {
		a, b = b, a
	}
	f := run.NewFigure("", "", "", run.Ratios(a.Values, b.Values)...)
	return f.String()
}

// addRow appends a row to a table, unless all its cells are empty.
func addRow(t run.Table, title string, cells []string) run.Table {
	if strings.Join(cells, "") == "" {
		return t
	}
	return append(t, append([]string{title}, cells...))
}

// medians has a row for each measurement and a column for each setting.
func (r *result) medians(unit string, rows []load) run.Table {
	var names []string
	for _, s := range r.o.systems {
		names = append(names, s.name)
	}
	t := run.Table{{unit + ": " + strings.Join(names, " / ")}}
	ofFaults := unit == waiting || unit == leaderless || unit == faultSyncs
	in := slices.DeleteFunc(slices.Clone(r.o.in), func(s setting) bool { return s.Faults != ofFaults })
	for _, s := range in {
		t[0] = append(t[0], s.title())
	}
	for _, row := range rows {
		var cells []string
		for _, s := range in {
			cells = append(cells, r.cell(unit, row, s))
		}
		t = addRow(t, row.what, cells)
	}
	return t
}

// ratios has a row for each measurement in each setting, and a column for each system but the first.
func (r *result) ratios(unit string) run.Table {
	t := run.Table{{unit + ": " + r.o.systems[0].name + " is so many times as good as"}}
	for _, other := range r.o.systems[1:] {
		t[0] = append(t[0], other.name)
	}
	for _, in := range r.o.in {
		for _, row := range loads {
			var cells []string
			for _, other := range r.o.systems[1:] {
				cells = append(cells, r.ratio(unit, row, in, other))
			}
			t = addRow(t, in.String()+": "+row.what, cells)
		}
	}
	return t
}

func (r *result) tables() []run.Table {
	out := []run.Table{r.medians(slowShare, loads)}
	for _, unit := range []string{perSecond, called, busiest, processor} {
		out = append(out, r.medians(unit, loads), r.ratios(unit))
	}
	var rows []load
	for _, f := range slices.Concat(faults...) {
		rows = append(rows, load{what: f.what})
	}
	var kills []load
	for _, e := range elections {
		kills = append(kills, load{what: e.what})
	}
	var offered []load
	for _, callers := range overloadCallers {
		offered = append(offered, overloadRow(callers))
	}
	out = append(out, r.medians(inTime, offered), r.medians(notInTime, offered))
	out = append(out, r.medians(waiting, rows), r.medians(leaderless, kills))
	out = append(out, r.medians(loadSyncs, loads), r.medians(faultSyncs, rows))
	return slices.DeleteFunc(out, func(t run.Table) bool { return len(t) == 1 })
}

// Markdown implements [run.Result].
func (r *result) Markdown() string { return r.InMarkdown(r.tables()...) }

// Text implements [run.Result].
func (r *result) Text() string { return r.InText(r.tables()...) }
