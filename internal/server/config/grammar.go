// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// reader is the state of reading one file. The format has no lines: a directive may continue on the next one. Lines
// only tell where a mistake ends. The reader reports a mistake and continues at the next line or directive.
type reader struct {
	file     string
	cfg      Config
	problems Problems
	errors   int // among the problems
	omitted  int // warnings and notices that were left out

	tokens   []token // not read yet
	line     int     // of the last token read
	end      place   // of the file
	open     []token // unclosed braces around the next token
	unclosed int     // braces reported as not closed: as many later } are no mistake

	doubted int // the last line for which the method doubt has warned

	segments    [][]segmentAddr // the addresses of each segment
	padded      int             // addresses with leading zeros
	firstPadded Problem         // about the first of them
	virtual     place           // the first VirtualID

	seen         map[string]place // directives set, at their last place
	ignored      []string         // directives without effect, with their lines
	firstIgnored place
}

const (
	// maxErrors ends the reading of a file. A file with so many errors is usually not a configuration.
	maxErrors = 20
	// maxWarnings bounds warnings and notices. Further ones are counted.
	maxWarnings = 200
)

func (r *reader) report(s Severity, at place, hint, format string, args ...any) {
	if s == Error {
		r.errors++
	} else if len(r.problems)-r.errors >= maxWarnings {
		r.omitted++
		return
	}
	r.problems = append(r.problems, Problem{
		File: r.file, Line: at.line, Col: at.col, Severity: s, Text: printable(fmt.Sprintf(format,
			args...)), Hint: printable(hint),
	})
}

func (r *reader) errorf(at place, hint, format string, args ...any) {
	r.report(Error, at, hint, format, args...)
}

func (r *reader) tooMany() bool { return r.errors >= maxErrors }

// limit counts the omitted warnings. After too many errors it leaves maxErrors of them and no warning, and adds hint.
func (r *reader) limit(hint string) {
	if r.omitted > 0 {
		r.problems = append(r.problems,
			Problem{File: r.file, Severity: Warning, Text: fmt.Sprintf("%d more warnings are not shown", r.omitted)})
	}
	if !r.tooMany() {
		return
	}
	kept := 0
	r.problems = slices.DeleteFunc(r.problems.sorted(), func(p Problem) bool {
		if p.Severity == Error {
			kept++
		}
		return p.Severity == Warning || p.Severity == Error && kept > maxErrors
	})
	r.report(Notice, place{}, hint, "too many errors; only the first %d are shown", maxErrors)
}

// shown quotes a word for a message, and shortens it if it is long.
func shown(s string) string {
	const most = 40
	if utf8.RuneCountInString(s) > most {
		s = string([]rune(s)[:most]) + "..."
	}
	return fmt.Sprintf("%q", s)
}

// peek returns the token after the next n tokens. After too many errors, the file ends.
func (r *reader) peek(n int) token {
	if n >= len(r.tokens) || r.tooMany() {
		return token{place: r.end}
	}
	return r.tokens[n]
}

// next reads a token and keeps the list of open braces.
func (r *reader) next() token {
	t := r.peek(0)
	r.line, r.tokens = t.line, r.tokens[min(1, len(r.tokens)):]
	switch t.value {
	case "{":
		r.open = append(r.open, t)
	case "}":
		r.open = r.open[:len(r.open)-1]
	}
	r.dropBraces()
	return t
}

// dropBraces reports closing braces without an opening one.
func (r *reader) dropBraces() {
	for ; len(r.open) == 0 && r.peek(0).value == "}"; r.tokens = r.tokens[1:] {
		if r.unclosed--; r.unclosed < 0 {
			r.unclosed = 0
			r.errorf(r.tokens[0].place, "remove this }", "this } has no matching {")
		}
	}
}

// skip reads the next token if it is the mark.
func (r *reader) skip(mark string) bool {
	found := r.peek(0).value == mark
	if found {
		r.next()
	}
	return found
}

// atLineStart reports whether the next token is a word that begins a line, as directives do.
func (r *reader) atLineStart() bool {
	t := r.peek(0)
	return t.kind == tokenWord && t.line > r.line
}

// atDirective reports whether a directive begins at the next token, in place of a value.
func (r *reader) atDirective() bool {
	return r.atLineStart() && (isKeyword(r.peek(0).value) || r.peek(1).value == "=")
}

// statements reads the whole file.
func (r *reader) statements() {
	for r.dropBraces(); r.peek(0).kind != tokenEnd; {
		r.statement(r.next())
	}
}

// statement reads what t begins.
func (r *reader) statement(t token) {
	switch {
	case t.value == segmentKeyword:
		r.segment(t)
	case t.value == rulesKeyword:
		r.accessRules(t)
	case t.value == matrixKeyword: // a leftover of a research version
		r.ignore(t)
		r.skipTo(r.atLineStart)
	case t.kind == tokenWord:
		r.setting(t)
	default:
		r.unexpected(t)
	}
}

const braceHint = "write braces only after the address of a segment, after a daemon, or around a list"

// ignore remembers a directive without effect.
func (r *reader) ignore(t token) {
	if r.ignored = append(r.ignored, fmt.Sprintf("%s (line %d)", t.value, t.line)); len(r.ignored) == 1 {
		r.firstIgnored = t.place
	}
}

// unexpected reports a token that fits nowhere and skips the rest of its line.
func (r *reader) unexpected(t token) {
	hint := "write directives as Key = value; evensong help configuration lists all directives"
	switch t.value {
	case "{":
		hint = braceHint
	case "=":
		hint = "write directives as Key = value; quote values with = or spaces"
	}
	r.errorf(t.place, hint, "unexpected %s", shown(t.value))
	if t.value == "{" {
		r.block(true)
	}
	r.skipLine()
}

// skipLine skips the rest of a line with a mistake, and a block that follows. It stops at a directive.
func (r *reader) skipLine() {
	line := r.line
	r.skipTo(func() bool {
		t := r.peek(0)
		return t.line > line && t.value != "{" || isKeyword(t.value)
	})
}

// skipTo skips tokens and whole blocks until stop reports true or the block around them ends.
func (r *reader) skipTo(stop func() bool) {
	for t := r.peek(0); t.kind != tokenEnd && t.value != "}" && !stop(); t = r.peek(0) {
		if r.next(); t.value == "{" {
			r.block(true)
		}
	}
}

// block returns the tokens of the block whose { was read last. Unless nested is set, ok is false if the tokens are not
// a list, because the end of the list is probably missing.
func (r *reader) block(nested bool) (items []token, ok bool) {
	ok = true
	for depth := len(r.open); len(r.open) >= depth; {
		if !r.inBlock() {
			continue
		}
		t := r.next()
		if ok && !nested && t.kind == tokenMark && strings.Contains("{;", t.value) {
			r.errorf(t.place, "separate the items of a list with spaces, and close the list with }", "unexpected %s",
				shown(t.value))
			ok = false
		}
		items = append(items, t)
	}
	return items, ok
}

// inBlock reports whether the innermost open block continues; otherwise it reads the closing brace. A block also ends
// at a directive. If the block is closed later, the directive is in the wrong place, and the block continues after it.
func (r *reader) inBlock() bool {
	open := r.open[len(r.open)-1]
	for {
		t := r.peek(0)
		section := t.value == segmentKeyword || t.value == rulesKeyword
		switch {
		case r.skip("}"):
			return false
		case t.kind == tokenEnd && !r.tooMany():
			r.errorf(open.place, "add a } where the block ends", "this { has no matching }")
		case t.kind == tokenEnd:
		case !r.atLineStart() || !section && (!isKeyword(t.value) || r.peek(1).value != "="):
			return true
		case !section && r.closedBeforeSegment():
			r.errorf(t.place, "move the directive out of the braces",
				"directive %s is inside the braces that open on line %d", t.value, r.open[0].line)
			r.statement(r.next())
			continue
		default:
			r.errorf(open.place, "add } before that line; a segment cannot contain directives",
				"this { is not closed before the directive on line %d", t.line)
			r.unclosed++
		}
		r.open = r.open[:len(r.open)-1]
		return false
	}
}

// closedBeforeSegment reports whether all open braces are closed before the next segment begins.
func (r *reader) closedBeforeSegment() bool {
	depth := len(r.open)
	for _, t := range r.tokens {
		switch t.value {
		case "{":
			depth++
		case "}":
			depth--
		case segmentKeyword:
			return false
		}
		if depth == 0 {
			return true
		}
	}
	return false
}

// value is what follows the = of a directive: a text token or a list in braces. The kind tokenEnd stands for nothing.
type value struct {
	token
	items []token
}

// words are the texts of the value.
func (v value) words() (words []string) {
	if v.isText() {
		return []string{v.text()}
	}
	for _, t := range v.items {
		words = append(words, t.text())
	}
	return words
}

// value reads a value. It may stand on the next line, unless a directive begins there. ok is false after a mistake in
// it.
func (r *reader) value() (v value, ok bool) {
	if t := r.peek(0); t.value == "}" || t.value == "=" || r.atDirective() {
		return v, true
	}
	ok = true
	if v.token = r.next(); v.value == "{" {
		v.items, ok = r.block(false)
	}
	return v, ok
}
