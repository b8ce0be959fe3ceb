// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Keys and values pass through JSON unchanged, or are refused. Package json alone would replace bad characters, so that
// two keys could become one.

// ByteOrderMark begins the text files of some editors.
const ByteOrderMark = "\ufeff"

// MaxDepth is the deepest nesting of a value that an answer carries as JSON. Answers add levels, and package json
// reads at most 10,000.
const MaxDepth = 9990

// CheckText returns an error if a key or name is not UTF-8. Call it before Encode, which would replace such bytes.
func (r *Request) CheckText() error {
	for _, name := range r.names() {
		if !utf8.ValidString(name) {
			return fmt.Errorf("%.100q is not UTF-8; convert keys and names to UTF-8, or encode them in base64", name)
		}
	}
	return nil
}

// names returns the keys and names of the request.
func (r *Request) names() []string {
	names := append([]string{r.Space, r.Map, r.Counter, r.Key, r.After, r.prefix()}, r.Keys...)
	for _, c := range r.If {
		names = append(names, c.Map, c.Counter, c.Key)
	}
	for _, s := range r.Then {
		names = append(names, s.Map, s.Counter, s.Key)
	}
	return names
}

// checkDecoded returns an error if the decoder has replaced a character in one of the strings from the JSON text b.
func checkDecoded(b []byte, decoded ...string) error {
	replaced := func(s string) bool { return strings.ContainsRune(s, utf8.RuneError) }
	if slices.ContainsFunc(decoded, replaced) && hasLoneSurrogate(b) {
		return errors.New(`a string has half of a surrogate pair, such as \udcfc; convert keys and names to UTF-8`)
	}
	return nil
}

// hasLoneSurrogate reports whether valid JSON has an escape sequence that is no character.
func hasLoneSurrogate(b []byte) bool {
	const high, low = 0xd800, 0xdc00 // the halves of a pair, without their ten bits of data
	escaped := func(i int) rune {    // the code unit at i; zero: none
		if i+6 > len(b) || b[i] != '\\' || b[i+1] != 'u' {
			return 0
		}
		n, _ := strconv.ParseUint(string(b[i+2:i+6]), 16, 16) // the JSON is valid
		return rune(n)
	}
	for i := 0; i < len(b); i++ {
		switch unit := escaped(i) &^ 0x3ff; {
		case unit == high && escaped(i+6)&^0x3ff == low:
			i += 11
		case unit == high || unit == low:
			return true
		case b[i] == '\\':
			i++
		}
	}
	return false
}

// isJSON reports whether an answer can carry a stored value as JSON.
func isJSON(v []byte) bool {
	return utf8.Valid(v) && json.Valid(v) && (len(v) <= 2*MaxDepth || depth(v) <= MaxDepth)
}

// depth returns the deepest nesting in valid JSON.
func depth(v []byte) (deepest int) {
	level, quoted := 0, false
	for i := 0; i < len(v); i++ {
		switch c := v[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			level++
			deepest = max(deepest, level)
		case c == ']' || c == '}':
			level--
		}
	}
	return deepest
}

// ParseValue returns the stored form of a value that a person has written. JSON and binary data stay as they are, and
// other text becomes a JSON string. JSON loses its byte order mark.
func ParseValue(text []byte) (value json.RawMessage, other []byte) {
	unmarked := bytes.TrimPrefix(text, []byte(ByteOrderMark))
	switch {
	case !utf8.Valid(text):
		return nil, text
	case json.Valid(unmarked):
		return bytes.TrimSpace(unmarked), nil
	}
	return encode(string(text)), nil
}
