// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"evensong/internal/shared/textfile"
)

// textOf returns the text of a file, or says why the file cannot be used. kind names the expected file for the hint.
func textOf(data []byte, kind string) (text []byte, wrong, hint string) {
	hint = "check that the path names " + kind
	if len(data) > MaxFileSize {
		return nil, fmt.Sprintf("the file is larger than %d bytes", MaxFileSize), hint
	}
	text, err := textfile.Lines(data)
	if err != nil {
		return nil, err.Error(), hint + ", and " + textfile.SaveAsUTF8
	}
	return text, "", ""
}

// withComments reads a file, and explains comments in another syntax. A file without errors keeps its meaning, and only
// gets warnings. Otherwise a second reading skips each such comment, so that it causes one error instead of many.
func withComments(file string, read func(*reader)) *reader {
	r := &reader{file: file, seen: make(map[string]place)}
	read(r)
	if r.errors == 0 || !r.hasMarkers {
		return r
	}
	r = &reader{file: file, seen: make(map[string]place), skipsComments: true}
	read(r)
	return r
}

// foreignComment reports an error if s begins with a comment in another syntax, and returns its length. Zero: s
// begins with a token. Between the daemons of a segment, a semicolon is a separator.
func (r *reader) foreignComment(s string, inSegment bool) int {
	marker := textfile.Marker(s)
	if marker == "" || marker == ";" && inSegment {
		return 0
	}
	r.hasMarkers = true
	if !r.skipsComments && marker != "//" {
		return 0
	}
	cause, advice := textfile.NoComment(marker)
	r.errorf(r.end, advice, "%s", cause)
	end := strings.Index(s, "*/")
	if marker == "/*" && end >= 0 {
		return end + len("*/")
	}
	return lineLength(s)
}

// doubt warns of a token that probably means something else to its author. It does so once for each line. before is the
// previous token, and rest is the text after t.
func (r *reader) doubt(before, t token, rest string) {
	if r.doubted == t.line {
		return
	}
	marker := ""
	switch {
	case !utf8.ValidString(t.value):
		r.doubted = t.line
		r.report(Warning, t.place, textfile.SaveAsUTF8, "%s is %s", shown(t.text()), textfile.NotUTF8)
	case t.kind == tokenMark:
		if t.value == ";" && isLikeComment(before, t, rest) {
			marker = ";"
		}
	case t.kind == tokenString:
	case strings.Contains(t.value, ";"):
		marker = ";"
	case strings.HasPrefix(t.value, "<!--"):
		marker = "<!--"
	case gluedMarker.MatchString(t.value):
		found := gluedMarker.FindStringSubmatch(t.value)
		marker = found[1] + found[2]
	case before.value != "=": // a value may be a path or a pattern
		marker = textfile.Marker(t.value + rest[:min(len(rest), 1)])
	}
	if marker != "" {
		r.doubted = t.line
		cause, advice := textfile.NoComment(marker)
		r.report(Warning, t.place, "for a comment, "+advice, "%s, so Evensong reads the text after %s", cause, marker)
	}
}

// gluedMarker matches a marker without a space before it: after a number or an address, or at the end of a word.
var gluedMarker = regexp.MustCompile(`^[0-9][0-9.:]*(//|/\*|--)|.(//|--)$`)

// isLikeComment reports whether a semicolon in a segment looks like the start of a comment. Such a semicolon has text
// after it. It stands apart from the previous token, or between a daemon's address and a word without an address.
func isLikeComment(before, semicolon token, rest string) bool {
	rest = rest[:min(len(rest), maxDoubted)]
	rest, _, _ = strings.Cut(rest, "\n")
	end := strings.IndexAny(rest, "#;}")
	if end >= 0 {
		rest = rest[:end]
	}
	words := strings.Fields(rest)
	if len(words) == 0 {
		return false
	}
	adjacent := place{before.line, before.col + utf8.RuneCountInString(before.value)}
	if semicolon.place != adjacent {
		return true
	}
	hasAddress := addressForm.MatchString(words[0]) || len(words) > 1 && addressForm.MatchString(words[1])
	hasHost := strings.ContainsAny(rest, "={") || words[0] == "unicast"
	return before.kind == tokenAddress && !hasAddress && !hasHost
}

// maxDoubted bounds the bytes that isLikeComment reads, so that a long line of semicolons takes linear time.
const maxDoubted = 256
