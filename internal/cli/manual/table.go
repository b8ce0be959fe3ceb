// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"regexp"
	"slices"
	"strings"
)

const (
	gap       = 2  // between two columns of a table
	narrowest = 16 // a narrower column of sentences is hard to read
)

// tableRule is the line below the headings of a table.
var tableRule = regexp.MustCompile(`^\s*\|?\s*:?-+:?\s*(\|\s*:?-+:?\s*)*\|?\s*$`)

func isTable(lines []string) bool {
	return len(lines) > 1 && strings.HasPrefix(strings.TrimSpace(lines[0]), "|") && tableRule.MatchString(lines[1])
}

// cells are the cells of one row of Markdown.
func cells(row string) (out []string) {
	row = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(row), "|"), "|")
	var b strings.Builder
	for i := 0; i < len(row); i++ {
		switch {
		case row[i] == '\\' && i+1 < len(row) && row[i+1] == '|':
			b.WriteByte('|')
			i++
		case row[i] == '|':
			out = append(out, strings.TrimSpace(b.String()))
			b.Reset()
		default:
			b.WriteByte(row[i])
		}
	}
	return append(out, strings.TrimSpace(b.String()))
}

// table is a table with columns that fit, or else a list of its rows.
func (r renderer) table(lines []string) (out []string) {
	heads, rules := cells(lines[0]), cells(lines[1])
	rows := [][]string{}
	for _, line := range slices.Concat(lines[:1], lines[2:]) {
		row := make([]string, len(heads))
		for i, cell := range cells(line) {
			if i < len(row) {
				row[i] = r.spans(cell)
			}
		}
		rows = append(rows, row)
	}
	widths := r.columnWidths(rows)
	if widths == nil {
		return r.records(rows)
	}
	first := 0 // first row below the headings
	if strings.Join(rows[0], "") == "" {
		rows = rows[1:]
	} else {
		lines := make([]string, len(heads))
		for i, head := range rows[0] {
			lines[i] = strings.Repeat("-", min(widths[i], columns(head)))
			rows[0][i] = r.heading.on(head)
		}
		rows, first = slices.Insert(rows, 1, lines), 2
	}
	blocks := make([][]string, len(rows))
	long := false // a row needs several lines
	for i, row := range rows {
		blocks[i] = tableRow(row, rules, widths)
		long = long || len(blocks[i]) > 1
	}
	for i, block := range blocks {
		if i > first && long {
			out = append(out, "")
		}
		out = append(out, block...)
	}
	return out
}

// tableRow is one row, its cells wrapped to the widths of their columns.
func tableRow(row, rules []string, widths []int) (out []string) {
	wrapped := make([][]string, len(row))
	height := 0
	for i, cell := range row {
		wrapped[i] = Wrap(cell, widths[i])
		height = max(height, len(wrapped[i]))
	}
	for y := range height {
		var b strings.Builder
		missing := 0 // blanks to the next text
		for i, cell := range wrapped {
			if y >= len(cell) {
				missing += widths[i] + gap
				continue
			}
			space := widths[i] - columns(cell[y])
			if i < len(rules) && strings.HasSuffix(rules[i], ":") && !strings.HasPrefix(rules[i], ":") {
				missing, space = missing+space, 0
			}
			b.WriteString(strings.Repeat(" ", missing) + cell[y])
			missing = space + gap
		}
		out = append(out, b.String())
	}
	return out
}

// columnWidths divides the width among the columns. It is nil if they do not fit.
func (r renderer) columnWidths(rows [][]string) []int {
	n := len(rows[0])
	least, most := make([]int, n), make([]int, n)
	for _, row := range rows {
		for i, cell := range row {
			most[i] = max(most[i], columns(strings.ReplaceAll(cell, glue, " ")))
			for word := range strings.FieldsSeq(cell) { // strings.FieldsSeq also splits at glue
				least[i] = max(least[i], columns(word))
			}
		}
	}
	left := r.width - gap*(n-1)
	for i := range least {
		least[i] = max(least[i], min(most[i], narrowest))
		left -= least[i]
	}
	if left < 0 {
		return nil
	}
	// Give the remaining width, column by column, to the column that lacks least, so that short columns need no second
	// line.
	widths := least
	for left > 0 {
		wanting := 0
		for i := range widths {
			if widths[i] < most[i] {
				wanting++
			}
		}
		if wanting == 0 {
			break
		}
		share := max(1, left/wanting)
		for i := range widths {
			more := min(share, most[i]-widths[i], left)
			widths[i] += more
			left -= more
		}
	}
	return widths
}

// records lists each row: its first cell, and below it the others after the names of their columns.
func (r renderer) records(rows [][]string) (out []string) {
	heads := rows[0]
	for i, row := range rows[1:] {
		if i > 0 {
			out = append(out, "")
		}
		out = append(out, Wrap(row[0], r.width)...)
		for x, cell := range row[1:] {
			if cell == "" {
				continue
			}
			if heads[x+1] != "" {
				cell = heads[x+1] + ": " + cell
			}
			for y, line := range Wrap(cell, r.width-margin) {
				if y > 0 {
					line = "  " + line
				}
				out = append(out, "  "+line)
			}
		}
	}
	return out
}
