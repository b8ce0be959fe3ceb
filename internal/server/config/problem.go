// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/hbollon/go-edlib"
)

// ExitStatus is the exit status of a command that stops because of its configuration.
const ExitStatus = 3

// Severity says what a Problem does to the daemon.
type Severity uint8

const (
	// Error: the configuration is not used.
	Error Severity = iota + 1
	// Warning: the configuration is used, but probably does not mean what its author wanted.
	Warning
	// Notice: nothing is wrong; the operator should know a consequence.
	Notice
)

// String is the lower-case word that stands in messages and in JSON.
func (s Severity) String() string {
	return [...]string{Error: "error", Warning: "warning", Notice: "notice"}[s]
}

// MarshalText is String, for JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Problem is one thing to tell the author of a configuration.
type Problem struct {
	// File is the name given to Parse, or the flag or environment variable that a value came from.
	File string `json:"file,omitempty"`
	// Line and Col count from 1; Col counts characters, not bytes. Both are zero where the problem has no place in a
	// file.
	Line     int      `json:"line,omitempty"`
	Col      int      `json:"column,omitempty"`
	Severity Severity `json:"severity"`
	// Text says what is wrong, without a final period.
	Text string `json:"text"`
	// Hint says what to do about it; it may be empty.
	Hint string `json:"hint,omitempty"`
	// OfTimers marks the notice about slow timers, which Assemble withdraws when a flag replaces them.
	OfTimers bool `json:"-"`
}

// String is "file:line:col: severity: text; hint", on one line.
func (p Problem) String() string {
	var b strings.Builder
	if p.File != "" {
		b.WriteString(p.File)
		b.WriteByte(':')
	}
	if p.Line > 0 {
		fmt.Fprintf(&b, "%d:%d:", p.Line, p.Col)
	}
	if b.Len() > 0 {
		b.WriteByte(' ')
	}
	fmt.Fprintf(&b, "%s: %s", p.Severity, p.Text)
	if p.Hint != "" {
		b.WriteString("; ")
		b.WriteString(p.Hint)
	}
	return b.String()
}

// Problems is the error of everything in this package that reads a configuration: all problems at once, in the order of
// the file. It holds at least one of severity Error; warnings and notices stand among them so that one look shows all.
type Problems []Problem

// Error has one line per problem, errors first: they are what ends a start or refuses a reload.
func (ps Problems) Error() string {
	var lines, rest []string
	for _, p := range ps {
		if p.Severity == Error {
			lines = append(lines, p.String())
		} else {
			rest = append(rest, p.String())
		}
	}
	return strings.Join(append(lines, rest...), "\n")
}

// ExitCode lets a main function find the exit status without knowing this package.
func (ps Problems) ExitCode() int { return ExitStatus }

// Errors counts the problems that keep the configuration from being used.
func (ps Problems) Errors() int { return ps.count(Error) }

func (ps Problems) count(s Severity) (n int) {
	for _, p := range ps {
		if p.Severity == s {
			n++
		}
	}
	return n
}

// sorted orders by place; problems without a place come last. Equal places keep the order in which they were found.
func (ps Problems) sorted() Problems {
	slices.SortStableFunc(ps, func(a, b Problem) int {
		if (a.Line == 0) != (b.Line == 0) {
			return cmp.Compare(b.Line, a.Line)
		}
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col))
	})
	return ps
}

// split separates what may stay in a Config from what must be returned as an error: nil if nothing is an Error.
func (ps Problems) split() (warnings []Problem, err error) {
	ps = ps.sorted()
	for _, p := range ps {
		if p.Severity != Error {
			warnings = append(warnings, p)
		}
	}
	if len(warnings) < len(ps) {
		return warnings, ps
	}
	return warnings, nil
}

// printable replaces control characters and others that a terminal does not show, because messages quote words of files
// from any source.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}

// alsoIn ends the text of a problem that further lines have, too.
func alsoIn(lines int) string {
	if lines == 0 {
		return ""
	}
	return fmt.Sprintf(" (also in %s)", count(lines, "more line"))
}

// minBeginning is how long the beginning of a candidate must be to stand for it.
const minBeginning = 4

// Suggest is the candidate that a writer of word most probably meant, or "". A different case alone always counts, and
// so does the beginning of a single candidate. A word of which nothing would be left is not like another.
func Suggest(word string, candidates []string) string {
	best, bestCost := "", min(len(word)/3+1, len(word)/2) // at least half of the word must be right
	lower := strings.ToLower(word)
	if len(lower) > 64 {
		return "" // longer than any keyword; a comparison would only cost time
	}
	var begin []string
	for _, c := range candidates {
		cost := edlib.OSADamerauLevenshteinDistance(lower, strings.ToLower(c))
		if cost < len(lower) && (cost < bestCost || cost == bestCost && best == "") {
			best, bestCost = c, cost
		}
		if len(lower) >= minBeginning && strings.HasPrefix(strings.ToLower(c), lower) {
			begin = append(begin, c)
		}
	}
	if best == "" && len(begin) == 1 {
		return begin[0]
	}
	return best
}

// didYouMean is a hint made of Suggest, or the fallback.
func didYouMean(word string, candidates []string, fallback string) string {
	s := Suggest(word, candidates)
	switch {
	case s == "":
		return fallback
	case strings.EqualFold(s, word):
		return fmt.Sprintf("did you mean %s? Case matters", s)
	}
	return fmt.Sprintf("did you mean %s?", s)
}
