// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"regexp"
	"strings"
)

// margin is the indentation of text below the headings.
const margin = 4

// A renderer turns blocks of Markdown into lines.
type renderer struct {
	width                                  int
	title, heading, code, strong, emphasis style
}

// Render returns Markdown as text of at most width columns. With styled, escape sequences mark headings and emphasis.
func Render(markdown string, width int, styled bool) string {
	r := renderer{width: max(width, 40) - margin}
	if styled {
		r.title, r.heading, r.code, r.strong, r.emphasis = bold, bold, bold, bold, underline
	}
	var b strings.Builder
	for _, line := range r.blocks(strings.Split(markdown, "\n")) {
		switch text, isHeading := strings.CutPrefix(line, headingMark); {
		case isHeading:
			b.WriteString(text)
		case line != "":
			b.WriteString(strings.Repeat(" ", margin) + line)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// headingMark begins lines that are not indented.
const headingMark = "\x00"

var (
	headingLine = regexp.MustCompile(`^(#{1,6})\s+(.*?)\s*#*\s*$`)
	fenceLine   = regexp.MustCompile("^ {0,3}(```+|~~~+)\\s*([^\\s`]*)")
	itemLine    = regexp.MustCompile(`^( {0,3}(?:[-*+]|\d{1,9}[.)]) +)(\[[ xX]\] )?`)
	ruleLine    = regexp.MustCompile(`^ {0,3}([-*_])( *[-*_]){2,} *$`)
	targetLine  = regexp.MustCompile(`^ {0,3}\[[^\]]+\]:\s`)
	picture     = regexp.MustCompile(`(?m)^\s*acc(?:Title|Descr)\s*:\s*(.*)$`)
)

// blocks renders lines of Markdown, with an empty line between two blocks.
func (r renderer) blocks(in []string) (out []string) {
	afterItem := false // the line above belongs to an item of a list
	for len(in) > 0 {
		line := strings.ReplaceAll(in[0], "\t", "    ")
		trimmed := strings.TrimSpace(line)
		n := 1 // number of lines in this block
		var block []string
		isItem := false
		switch {
		case trimmed == "" || ruleLine.MatchString(line) || targetLine.MatchString(line):
		case strings.HasPrefix(trimmed, "<!--"):
			for n < len(in) && !strings.Contains(in[n-1], "-->") {
				n++
			}
		case headingLine.MatchString(line):
			m := headingLine.FindStringSubmatch(line)
			block = r.headings(len(m[1]), m[2])
		case fenceLine.MatchString(line):
			m := fenceLine.FindStringSubmatch(line)
			n += countWhile(in[1:], func(s string) bool { return !strings.HasPrefix(strings.TrimSpace(s), m[1]) })
			block = fenced(m[2], in[1:n])
			n = min(n+1, len(in))
		case strings.HasPrefix(line, "    "):
			n = countWhile(in, func(s string) bool { return indented(s) || strings.TrimSpace(s) == "" })
			block = verbatim(in[:n])
		case isTable(in):
			n = countWhile(in, func(s string) bool { return strings.HasPrefix(strings.TrimSpace(s), "|") })
			block = r.table(in[:n])
		case strings.HasPrefix(trimmed, ">"):
			n = countWhile(in, func(s string) bool { return strings.HasPrefix(strings.TrimSpace(s), ">") })
			block = r.quote(in[:n])
		case itemLine.MatchString(line):
			n, isItem = itemLines(in), true
			block = r.item(in[:n])
		default:
			n += countWhile(in[1:], func(s string) bool { return !endsParagraph(s) })
			block = Wrap(r.spans(strings.Join(in[:n], "\n")), r.width)
		}
		if len(block) > 0 && len(out) > 0 && !(isItem && afterItem) {
			out = append(out, "")
		}
		out = append(out, block...)
		in, afterItem = in[n:], isItem
	}
	return out
}

// countWhile returns the number of lines at the beginning that are of a kind.
func countWhile(lines []string, is func(string) bool) int {
	for i, line := range lines {
		if !is(line) {
			return i
		}
	}
	return len(lines)
}

func indented(line string) bool {
	return strings.HasPrefix(line, "    ") || strings.HasPrefix(line, "\t")
}

// endsParagraph reports whether a line begins another block without an empty line before it.
func endsParagraph(line string) bool {
	trimmed := strings.TrimSpace(line)
	return trimmed == "" || strings.HasPrefix(trimmed, ">") || strings.HasPrefix(trimmed, "<!--") ||
		headingLine.MatchString(line) || fenceLine.MatchString(line) || itemLine.MatchString(line)
}

// headings begins a section. The page's title and sections are at the margin, and deeper headings half way to the text.
func (r renderer) headings(level int, text string) []string {
	switch level {
	case 1:
		return []string{headingMark + r.title.on(r.spans(text))}
	case 2:
		return []string{headingMark + r.heading.on(r.spans(text))}
	}
	return []string{headingMark + strings.Repeat(" ", margin/2) + r.heading.on(r.spans(text))}
}

// fenced is a block of code. Title and description replace a diagram.
func fenced(language string, lines []string) []string {
	if language != "mermaid" {
		return verbatim(lines)
	}
	var about []string
	for _, m := range picture.FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
		about = append(about, m[1])
	}
	if len(about) == 0 {
		return []string{"[picture]"}
	}
	return []string{"[picture: " + strings.Join(about, ". ") + "]"}
}

// verbatim is code, indented by four columns.
func verbatim(lines []string) (out []string) {
	isCode := countWhile(lines, func(s string) bool { return indented(s) || strings.TrimSpace(s) == "" }) == len(lines)
	for _, line := range lines {
		line = strings.TrimRight(strings.ReplaceAll(line, "\t", "    "), " \r")
		if !isCode && line != "" {
			line = "    " + line
		}
		out = append(out, line)
	}
	for len(out) > 0 && out[len(out)-1] == "" {
		out = out[:len(out)-1]
	}
	return out
}

// quote is a quotation, or a note such as [!WARNING].
func (r renderer) quote(lines []string) (out []string) {
	inner := make([]string, len(lines))
	for i, line := range lines {
		inner[i] = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(line), ">"), " ")
		if kind, ok := strings.CutPrefix(inner[i], "[!"); ok {
			inner[i] = "**" + strings.TrimSuffix(kind, "]") + ":**"
		}
	}
	return r.hang("  ", "  ", inner)
}

// itemLines returns the number of lines of the list item that begins with the first one.
func itemLines(lines []string) int {
	indent := len(itemLine.FindString(lines[0]))
	end, afterEmpty := 1, false
	for i, line := range lines[1:] {
		blank := len(line) - len(strings.TrimLeft(line, " "))
		switch {
		case strings.TrimSpace(line) == "":
			afterEmpty = true
			continue
		case blank >= min(indent, 4) || indented(line):
		case afterEmpty || endsParagraph(line):
			return end
		}
		end, afterEmpty = i+2, false
	}
	return end
}

// item is one item of a list, after its mark.
func (r renderer) item(lines []string) []string {
	mark := itemLine.FindString(lines[0])
	inner := []string{lines[0][len(mark):]}
	for _, line := range lines[1:] {
		blank := len(line) - len(strings.TrimLeft(line, " "))
		inner = append(inner, line[min(blank, len(mark)):])
	}
	mark = strings.TrimSpace(mark) + " "
	return r.hang(mark, strings.Repeat(" ", len(mark)), inner)
}

// hang renders blocks with a text before their first line, and another text before the others.
func (r renderer) hang(first, others string, lines []string) []string {
	r.width -= len(first)
	out := r.blocks(lines)
	for i, line := range out {
		line = strings.TrimPrefix(line, headingMark)
		switch {
		case i == 0:
			out[i] = first + line
		case line != "":
			out[i] = others + line
		}
	}
	return out
}
