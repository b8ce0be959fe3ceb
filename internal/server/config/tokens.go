// SPDX-License-Identifier: Apache-2.0

package config

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"evensong/internal/shared/textfile"
)

// place is a position in a file. Both numbers count from 1; col counts characters.
type place struct{ line, col int }

func (p place) before(q place) bool { return p.line < q.line || p.line == q.line && p.col < q.col }

// after returns the place behind a text that begins at p.
func (p place) after(text string) place {
	last := strings.LastIndexByte(text, '\n')
	if last >= 0 {
		p = place{p.line + strings.Count(text, "\n"), 1}
	}
	p.col += utf8.RuneCountInString(text[last+1:])
	return p
}

type tokenKind uint8

const (
	tokenEnd      tokenKind = iota // the end of the file
	tokenWord                      // anything without spaces, quotes and marks
	tokenAddress                   // a word that can only be an address, valid or not
	tokenString                    // text in quotes, without escape characters
	tokenUnclosed                  // a string without a closing quote on its line
	tokenMark                      // { } = !, and ; between the daemons of a segment
)

type token struct {
	place
	kind  tokenKind
	value string // as written
}

// text is the content of a token: without quotes if it has any.
func (t token) text() string {
	switch t.kind {
	case tokenString:
		return t.value[1 : len(t.value)-1]
	case tokenUnclosed:
		return strings.TrimRight(t.value[1:], " \t\r")
	}
	return t.value
}

// isText reports whether a token can be a name or a value.
func (t token) isText() bool { return t.kind != tokenEnd && t.kind != tokenMark }

var addressForm = regexp.MustCompile(`^(\[[^\]]*\]|[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+|[0-9A-Fa-f]*:[0-9A-Fa-f]*:)`)

// scan returns the kind and the length of the token with which s begins. Spaces and comments have the kind tokenEnd.
// Each character of separators is a mark, too.
func scan(s, separators string) (tokenKind, int) {
	switch first, size := utf8.DecodeRuneInString(s); {
	case unicode.IsSpace(first):
		return tokenEnd, size
	case strings.ContainsRune("{}=!"+separators, first):
		return tokenMark, size
	case first == '#':
		return tokenEnd, lineLength(s)
	case first == '"' || first == '\'':
		n := strings.IndexAny(s[1:], s[:1]+"\n")
		switch {
		case n < 0:
			return tokenUnclosed, len(s)
		case s[n+1] == '\n':
			return tokenUnclosed, n + 1
		}
		return tokenString, n + 2
	}
	n := strings.IndexFunc(s,
		func(c rune) bool { return unicode.IsSpace(c) || strings.ContainsRune(`{}="'#`+separators, c) })
	if n < 0 {
		n = len(s)
	}
	if addressForm.MatchString(s[:n]) {
		return tokenAddress, n
	}
	return tokenWord, n
}

// lineLength returns the number of bytes before the first newline.
func lineLength(s string) int {
	line, _, _ := strings.Cut(s, "\n")
	return len(line)
}

// virtualKeyword follows a daemon in files for version 5 of Spread.
const virtualKeyword = "VirtualID"

// lex returns the tokens of a file. It accepts every text, because the reader explains mistakes better. Between the
// addresses of a segment it skips commas and semicolons, and in a segment it skips VirtualID = NUMBER.
func (r *reader) lex(data []byte) []token {
	var out []token
	var before token
	separators, depth := "", 0 // depth counts the open braces of a segment
	r.end = place{1, 1}
	for s := string(data); s != ""; {
		kind, n := scan(s, separators)
		afterEqual := len(out) > 0 && out[len(out)-1].value == "="
		if !afterEqual && strings.HasPrefix(s, "//") { // a value may be the path of a network share
			r.errorf(r.end, commentHint, textfile.OnlyHash)
			kind, n = tokenEnd, lineLength(s)
		}
		t := token{r.end, kind, s[:n]}
		s = s[n:]
		r.end = r.end.after(t.value)
		if kind != tokenEnd {
			r.doubt(before, t, s)
			before = t
		}
		last := len(out) - 1
		switch {
		case kind == tokenEnd:
			continue
		case kind == tokenUnclosed:
			r.errorf(t.place, "add "+t.value[:1]+" at its end; strings have no escape characters",
				"the string has no closing quote on this line")
		case kind == tokenMark && depth == 0 && strings.Contains(separators, t.value):
			continue
		case t.value == segmentKeyword && depth == 0 && !afterEqual:
			separators = ",;"
		case t.value == "{" && separators != "":
			separators, depth = ";", depth+1
		case t.value == "}" && depth > 0:
			if depth--; depth == 0 {
				separators = ""
			}
		case kind == tokenWord && depth > 0 && afterEqual && last > 0 && out[last-1].value == virtualKeyword:
			if strings.Trim(t.value, "0123456789") != "" {
				r.errorf(t.place, "write only digits, or remove VirtualID", "%s is not a number", shown(t.value))
			}
			if r.virtual.line == 0 {
				r.virtual = out[last-1].place
			}
			out = out[:last-1]
			continue
		}
		out = append(out, t)
	}
	return out
}
