// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// glue is a blank at which lines break only if necessary: inside a command, for example.
const glue = "\u00a0"

// escape is a sequence that changes how a terminal shows text, and needs no column.
var escape = regexp.MustCompile("\x1b\\[[0-9;]*m")

// columns returns the width of a text.
func columns(s string) int {
	if strings.Contains(s, "\x1b") {
		s = escape.ReplaceAllString(s, "")
	}
	return utf8.RuneCountInString(s)
}

// Wrap breaks a paragraph into lines of at most width columns. Only a word that is longer gets a longer line.
func Wrap(text string, width int) []string {
	var lines []string
	line, used := "", 0
	add := func(word string) {
		n := columns(word)
		if used > 0 && used+1+n > width {
			lines = append(lines, line)
			line, used = "", 0
		}
		if used > 0 {
			line += " "
			used++
		}
		line += word
		used += n
	}
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || r == '\n' || r == '\t' || r == '\r' }) {
		if columns(word) <= width {
			add(strings.ReplaceAll(word, glue, " "))
			continue
		}
		for part := range strings.SplitSeq(word, glue) {
			add(part)
		}
	}
	if used > 0 {
		lines = append(lines, line)
	}
	return lines
}
