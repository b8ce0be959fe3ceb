// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"evensong/internal/shared/textfile"
)

// textOf returns the text of a file, or the reason why the file cannot be used. kind names the expected file.
func textOf(file string, data []byte, kind string) ([]byte, Problems) {
	text, line, err := textfile.Decode(data)
	if len(data) > MaxFileSize {
		line, err = 1, fmt.Errorf("the file is larger than %d bytes", MaxFileSize)
	}
	if err != nil {
		hint := "check that the path names " + kind
		return nil, Problems{{File: file, Line: line, Col: 1, Severity: Error, Text: err.Error(), Hint: hint}}
	}
	return text, nil
}

// commentHint is the hint for a comment in another syntax.
const commentHint = "for a comment, write # in its place"

// doubt warns of a token that probably means something else to its author. It does so once for each line. before is the
// previous token, and rest is the text after t.
func (r *reader) doubt(before, t token, rest string) {
	isComment := false
	switch {
	case r.doubted == t.line:
	case !utf8.ValidString(t.value):
		r.doubted = t.line
		r.report(Warning, t.place, textfile.SaveAsUTF8, "%s is not UTF-8", shown(t.text()))
	case t.kind == tokenMark:
		isComment = t.value == ";" && isLikeComment(before, t, rest)
	case t.kind != tokenString:
		isValue := before.value == "=" // it may be a path or a pattern
		isComment = strings.Contains(t.value, ";") || gluedMarker.MatchString(t.value) ||
			!isValue && textfile.IsForeignComment(t.value+rest[:min(len(rest), 1)])
	}
	if isComment {
		r.doubted = t.line
		r.report(Warning, t.place, commentHint, "%s, so Evensong reads %s and the text after it",
			textfile.OnlyHash, shown(t.value))
	}
}

// gluedMarker matches a marker without a space before it: after a number or an address, or at the end of a word.
var gluedMarker = regexp.MustCompile(`^[0-9][0-9.:]*(//|/\*|--)|.(//|--)$|^<!--`)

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
