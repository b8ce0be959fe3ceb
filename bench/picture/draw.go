// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// Lengths are in pixels.
const (
	margin     = 10
	panelWidth = 410
	labelWidth = 172
	longestBar = 160
	rowHeight  = 19
	gap        = 8
)

const head = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" role="img">
  <!-- SPDX-License-Identifier: Apache-2.0 -->
  <title>Latency, throughput and the pause after a failure, for Evensong, hashicorp/raft and etcd</title>
  <style>
    text { font-family: system-ui, "Segoe UI", Helvetica, Arial, sans-serif; font-size: 13px; fill: #1f2328 }
    .title { font-size: 15px; font-weight: 600 } .strong { font-weight: 600 } .rule { stroke: #818b98; opacity: 0.5 }
    .page { fill: #ffffff } .evensong { fill: #0969da } .raft { fill: #bc4c00 } .etcd { fill: #818b98 }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc } .page { fill: #0d1117 } .evensong { fill: #4493f8 } .raft { fill: #f0883e }
    }
  </style>
  <rect class="page" width="%[1]d" height="%[2]d"/>
`

var conditions = []string{
	"Three members, 1 ms round trip, data on disk, callers at all members. Everything shares two CPU cores.",
	"Evensong and Raft (hashicorp/raft, plus batching, forwarding and leases) are embedded. etcd's callers use gRPC.",
}

// draw returns the picture as SVG, with the figures of the tables in page.
func draw(page string) (string, error) {
	var body strings.Builder
	y := 0
	for _, line := range conditions {
		y += rowHeight
		writeText(&body, "", margin, y, line)
	}
	for _, s := range sections {
		figures, err := s.figures(page)
		if err != nil {
			return "", err
		}
		y = s.draw(&body, y+2*gap, figures)
	}
	return fmt.Sprintf(head, 2*(margin+panelWidth), y+margin) + body.String() + "</svg>\n", nil
}

func (s section) figures(page string) (map[cell]figure, error) {
	t := findTable(page, s.table)
	figures := map[cell]figure{}
	for _, p := range s.panels {
		for _, b := range slices.Concat(p.groups...) {
			f, err := t.figure(b.cell)
			if err != nil {
				return nil, fmt.Errorf("table %q: %w", s.table, err)
			}
			figures[b.cell] = f
		}
	}
	return figures, nil
}

// draw returns the y of the section's last line.
func (s section) draw(w *strings.Builder, top int, figures map[cell]figure) (bottom int) {
	const rectangle = `  <rect class="%s" x="%d" y="%d" width="%d" height="13"/>` + "\n"
	var highest float64
	for _, f := range figures {
		highest = max(highest, f.value)
	}
	fmt.Fprintf(w, `  <path class="rule" d="M%d %dh%d"/>`+"\n", margin, top, 2*panelWidth)
	writeText(w, "title", margin, top+rowHeight+gap/2, s.title)
	for i, p := range s.panels {
		x := margin + i*panelWidth
		y := top + 2*rowHeight + gap
		writeText(w, "strong", x, y, p.title)
		for _, group := range p.groups {
			for _, b := range group {
				y += rowHeight
				f := figures[b.cell]
				length := int(math.Ceil(f.value / highest * longestBar))
				writeText(w, "", x, y, b.label)
				fmt.Fprintf(w, rectangle, b.system, x+labelWidth, y-11, length)
				writeText(w, "", x+labelWidth+length+gap/2, y, f.text+" "+s.unit)
			}
			bottom = max(bottom, y)
			y += gap
		}
	}
	return bottom
}

func writeText(w *strings.Builder, class string, x, y int, text string) {
	fmt.Fprintf(w, `  <text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, y, html.EscapeString(text))
}
