// SPDX-License-Identifier: Apache-2.0

// Package termsafe shows texts of other programs on terminals and in logs. They stay text: terminal codes in them have
// no effect, and invisible marks do not change the order of a line.
package termsafe

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Name returns a name unchanged if it is one readable line without tabs, and does not look like a quoted one. Otherwise
// it returns the name in quotes, with escape sequences of Go.
func Name(s string) string {
	plain := 0 // most names are ASCII, and a loop over their bytes is several times as fast
	for plain < len(s) && ' ' <= s[plain] && s[plain] <= '~' {
		plain++
	}
	isReadable := !strings.ContainsFunc(s[plain:], func(r rune) bool { return !unicode.IsPrint(r) })
	looksQuoted := strings.HasPrefix(s, `"`) && strings.Contains(s, `\`)
	if isReadable && !looksQuoted && utf8.ValidString(s[plain:]) {
		return s
	}
	return strconv.Quote(s)
}

// IsText reports whether a message is text that can be printed unchanged. It can have several lines, and joiners, which
// Persian words and many emoji need. In names they would hide a difference.
func IsText(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return !shown(r) && !joiner(r) }) < 0 && utf8.ValidString(s)
}

func shown(r rune) bool { return unicode.IsPrint(r) || r == '\n' || r == '\t' }

func joiner(r rune) bool { return r == '\u200c' || r == '\u200d' }

// Escape replaces invisible characters by \u and their number, except for line feeds and tabs. In JSON, the strings
// stay the same.
func Escape(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return !shown(r) }) < 0 && utf8.ValidString(s) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		high, low := utf16.EncodeRune(r)
		switch {
		case shown(r):
			b.WriteRune(r) // U+FFFD replaces an invalid byte of UTF-8
		case high == unicode.ReplacementChar:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		}
	}
	return b.String()
}

// Writer returns a writer that escapes all text on its way to w. Each call of Write must have whole characters.
func Writer(w io.Writer) io.Writer { return writer{w} }

type writer struct{ to io.Writer }

// Unwrap returns the writer that gets the escaped text.
func (w writer) Unwrap() io.Writer { return w.to }

func (w writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.to, Escape(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
