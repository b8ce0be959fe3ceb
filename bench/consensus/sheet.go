// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"evensong/bench/run"
)

// The first cell of a table is its name, by which the program picture finds it in the manual.
const (
	throughputTable = "thousand requests a second"
	limitedTable    = "thousand writes a second on limited links"
	latencyTable    = "latency in ms, p50 / p99"
	failoverTable   = "pause in ms"
	loopbackTable   = "thousands a second on loopback"
	etcdTable       = "call of etcd's client"
	scatterTable    = "factor between the rounds of a cell"
	memoryTable     = "peaks in MiB"
)

// An entry has the measurements for one cell of a table.
type entry struct {
	Table, Row, Column string
	Values             []float64 // the cell shows their median
	Tail               []float64 // and after a slash, the 99th percentile of these
}

func single(table, row, column string, value float64) entry {
	return entry{Table: table, Row: row, Column: column, Values: []float64{value}}
}

func (e entry) String() string {
	text := run.Rounded(run.Median(e.Values))
	if e.Tail != nil {
		sorted := slices.Sorted(slices.Values(e.Tail))
		text += " / " + run.Rounded(sorted[(len(sorted)*99+99)/100-1])
	}
	return text
}

// A sheet has the results of the deployments. Tables, rows and columns appear in the order of their first entries.
type sheet struct {
	Entries []entry
}

// find returns the entry of a cell, or nil.
func (s *sheet) find(table, row, column string) *entry {
	for i, e := range s.Entries {
		if e.Table == table && e.Row == row && e.Column == column {
			return &s.Entries[i]
		}
	}
	return nil
}

func (s *sheet) add(entries ...entry) {
	for _, e := range entries {
		old := s.find(e.Table, e.Row, e.Column)
		if old == nil {
			s.Entries = append(s.Entries, e)
			continue
		}
		old.Values = slices.Concat(old.Values, e.Values)
		old.Tail = slices.Concat(old.Tail, e.Tail)
	}
}

// addValues adds the values of a cell, if there are any.
func (s *sheet) addValues(table, row, column string, values []float64) {
	if len(values) > 0 {
		s.add(entry{Table: table, Row: row, Column: column, Values: values})
	}
}

func appendNew(list []string, name string) []string {
	if slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}

func (s *sheet) table(name string) run.Table {
	var rows, columns []string
	for _, e := range s.Entries {
		if e.Table == name {
			rows = appendNew(rows, e.Row)
			columns = appendNew(columns, e.Column)
		}
	}
	t := run.Table{append([]string{name}, columns...)}
	for _, row := range rows {
		cells := slices.Repeat([]string{"–"}, len(columns))
		for i, column := range columns {
			if e := s.find(name, row, column); e != nil {
				cells[i] = e.String()
			}
		}
		t = append(t, append([]string{row}, cells...))
	}
	return t
}

func (s *sheet) tables() (list []run.Table) {
	var names []string
	for _, e := range s.Entries {
		names = appendNew(names, e.Table)
	}
	for _, name := range names {
		list = append(list, s.table(name))
	}
	if scatter := s.scatter(); scatter.Entries != nil {
		list = append(list, scatter.table(scatterTable))
	}
	return list
}

// scatter divides the highest round of each cell by its lowest one. Latencies have requests in place of rounds.
func (s *sheet) scatter() (factors sheet) {
	for _, e := range s.Entries {
		if len(e.Values) > 1 && e.Tail == nil {
			factor := []float64{slices.Max(e.Values) / slices.Min(e.Values)}
			factors.add(entry{Table: scatterTable, Row: e.Table, Column: "p50 / p99", Values: factor, Tail: factor})
		}
	}
	return factors
}
