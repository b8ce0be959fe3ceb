// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Lengths are in pixels.
const (
	margin     = 10
	panelWidth = 420
	labelWidth = 186
	longestBar = 140
	rowHeight  = 19
	gap        = 8
)

const head = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" role="img">
  <!-- SPDX-License-Identifier: Apache-2.0 -->
  <title>Reads, writes and the pause after a failure, for Evensong and hashicorp/raft</title>
  <style>
    text { font-family: system-ui, "Segoe UI", Helvetica, Arial, sans-serif; font-size: 13px; fill: #1f2328 }
    .title { font-size: 15px; font-weight: 600 } .rule { stroke: #818b98; opacity: 0.5 }
    .page { fill: #ffffff } .evensong { fill: #0969da } .raft { fill: #bc4c00 }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc } .page { fill: #0d1117 } .evensong { fill: #4493f8 } .raft { fill: #f0883e }
    }
  </style>
  <rect class="page" width="%[1]d" height="%[2]d"/>
`

// setting has the lines above the panels.
var setting = []string{
	"Evensong and Raft, each with three members on two shared cores, embedded in the callers.",
	"Raft is hashicorp/raft plus batching, forwarding and leases.",
}

// draw returns the picture as SVG, with the figures of the tables in pages.
func draw(pages string) (string, error) {
	var body strings.Builder
	y := 0
	for _, line := range setting {
		y += rowHeight
		writeText(&body, "", margin, y, line)
	}
	for _, row := range rows {
		top := y + 2*gap
		fmt.Fprintf(&body, `  <path class="rule" d="M%d %dh%d"/>`+"\n", margin, top, 2*panelWidth)
		for i, p := range row {
			figures, err := p.figures(pages)
			if err != nil {
				return "", err
			}
			y = max(y, p.draw(&body, margin+i*panelWidth, top, figures))
		}
	}
	return fmt.Sprintf(head, 2*(margin+panelWidth), y+margin) + body.String() + "</svg>\n", nil
}

// figures returns the figure of each bar.
func (p panel) figures(pages string) ([]figure, error) {
	t := findTable(pages, p.table)
	var figures []figure
	for _, b := range p.bars {
		f, err := t.figure(b.cell)
		if err != nil {
			return nil, fmt.Errorf("table %q: %w", p.table, err)
		}
		figures = append(figures, f)
	}
	return figures, nil
}

// draw returns the y of the panel's last line.
func (p panel) draw(w *strings.Builder, x, top int, figures []figure) (bottom int) {
	const rectangle = `  <rect class="%s" x="%d" y="%d" width="%d" height="13"/>` + "\n"
	var highest float64
	for _, f := range figures {
		highest = max(highest, f.value)
	}
	y := top + rowHeight + gap/2
	writeText(w, "title", x, y, p.title)
	for _, line := range p.conditions {
		y += rowHeight
		writeText(w, "", x, y, line)
	}
	y += gap
	for i, b := range p.bars {
		y += rowHeight
		length := int(math.Ceil(figures[i].value / highest * longestBar))
		writeText(w, "", x, y, b.label)
		fmt.Fprintf(w, rectangle, b.system, x+labelWidth, y-11, length)
		writeText(w, "", x+labelWidth+length+gap/2, y, p.format(figures[i]))
	}
	return y
}

// formatMilliseconds formats a figure in milliseconds. It uses microseconds for a very short time.
func formatMilliseconds(f figure) string {
	if f.value < 0.1 {
		return fmt.Sprintf("%.3g µs", 1000*f.value)
	}
	return f.text + " ms"
}

// formatThousands writes out a figure that counts thousands, so 13 becomes 13,000.
func formatThousands(f figure) string {
	text := fmt.Sprintf("%.0f", 1000*f.value)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func writeText(w *strings.Builder, class string, x, y int, text string) {
	fmt.Fprintf(w, `  <text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, y, html.EscapeString(text))
}
