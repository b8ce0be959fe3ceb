// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Lengths are in pixels. Bars have a logarithmic scale.
const (
	minWidth  = 840
	labelRoom = 60 // after the longest bar
	rowHeight = 22
	axis      = 540 // the x at which both systems are equal
	tenfold   = 90  // the length of a bar for a ratio of 10
)

const head = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" width="%[1]d" height="%[2]d" role="img">
  <!-- SPDX-License-Identifier: Apache-2.0 -->
  <title>How many times better or worse Evensong is than hashicorp/raft, on a logarithmic scale</title>
  <style>
    text { font: 14px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
    .strong { font-weight: 600 } .end { text-anchor: end }
    .page { fill: #ffffff } .better { fill: #0969da } .worse { fill: #bc4c00 } .axis { stroke: #59636e }
    @media (prefers-color-scheme: dark) {
      text { fill: #f0f6fc } .page { fill: #0d1117 } .better { fill: #4493f8 } .worse { fill: #f0883e }
    }
  </style>
  <rect class="page" width="%[1]d" height="%[2]d"/>
  <path class="axis" d="M%[3]d 10V%[2]d"/>
`

// draw returns the picture as SVG, with the figures of the tables in pages.
func draw(pages string) (string, error) {
	var body strings.Builder
	y := rowHeight
	width := minWidth
	writeText(&body, "worse strong end", axis-8, y, "hashicorp/raft is better")
	writeText(&body, "better strong", axis+8, y, "Evensong is better (log scale)")
	for _, p := range sections {
		y += rowHeight * 3 / 2
		writeText(&body, "strong", 8, y, p.title)
		for _, c := range p.bars {
			ratio, err := c.ratio(pages)
			if err != nil {
				return "", err
			}
			y += rowHeight
			writeText(&body, "", 20, y, c.label)
			writeBar(&body, y, ratio)
			width = max(width, axis+barLength(ratio)+labelRoom)
		}
	}
	return fmt.Sprintf(head, width, y+rowHeight/2, axis) + body.String() + "</svg>\n", nil
}

func barLength(ratio float64) int { return int(math.Round(tenfold * math.Log10(ratio))) }

func writeBar(w *strings.Builder, y int, ratio float64) {
	const bar = `  <rect class="%s" x="%d" y="%d" width="%d" height="14"/>` + "\n"
	times := max(ratio, 1/ratio)
	length := barLength(times)
	label := fmt.Sprintf("%.1f ×", times)
	if times >= 10 {
		label = fmt.Sprintf("%.0f ×", times)
	}
	if ratio >= 1 {
		fmt.Fprintf(w, bar, "better", axis, y-12, length)
		writeText(w, "", axis+length+6, y, label)
		return
	}
	fmt.Fprintf(w, bar, "worse", axis-length, y-12, length)
	writeText(w, "end", axis-length-6, y, label)
}

func writeText(w *strings.Builder, class string, x, y int, text string) {
	fmt.Fprintf(w, `  <text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, y, html.EscapeString(text))
}
