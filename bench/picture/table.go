// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A table has the lines of a Markdown table. Its first cell is its name.
type table string

var tableLines = regexp.MustCompile(`(?m)(^\|.*\|\n)+`)

func tablesOf(page string) (list []table) {
	for _, lines := range tableLines.FindAllString(page, -1) {
		list = append(list, table(lines))
	}
	return list
}

// firstCells returns the cells of the first line.
func firstCells(lines string) []string {
	line, _, _ := strings.Cut(lines, "\n")
	return strings.Split(strings.Trim(line, "| "), " | ")
}

func (t table) name() string { return firstCells(string(t))[0] }

// findTable returns the empty table if the page has none of that name.
func findTable(page, name string) table {
	for _, t := range tablesOf(page) {
		if t.name() == name {
			return t
		}
	}
	return ""
}

// replaceTable puts a table in place of the one with the same name. It refuses the table of a partial run.
func replaceTable(files map[string]string, t table) error {
	for page, text := range files {
		old := string(findTable(text, t.name()))
		if old == "" {
			continue
		}
		if strings.Count(string(t), "\n") < strings.Count(old, "\n") {
			return fmt.Errorf("the table %q has fewer rows than in %s: measure all of them", t.name(), page)
		}
		files[page] = strings.Replace(text, old, string(t), 1)
		return nil
	}
	return fmt.Errorf("the manual has no table %q", t.name())
}

// A cell is named by its row, without a remark in brackets, and by the title of its column.
type cell struct{ row, column string }

// A figure is a number, and its text in the table.
type figure struct {
	value float64
	text  string
}

// figure returns the first number in a cell.
func (t table) figure(c cell) (figure, error) {
	column := slices.Index(firstCells(string(t)), c.column)
	for line := range strings.Lines(string(t)) {
		cells := firstCells(line)
		hasColumn := column > 0 && column < len(cells)
		row, _, _ := strings.Cut(cells[0], " (")
		if !hasColumn || row != c.row {
			continue
		}
		number, _, _ := strings.Cut(cells[column], " / ")
		n, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		if err == nil && n > 0 {
			return figure{n, number}, nil
		}
		break
	}
	return figure{}, fmt.Errorf("no positive figure in the row %q and the column %q", c.row, c.column)
}
