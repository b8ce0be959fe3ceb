// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"evensong/internal/cli"
	"evensong/internal/proto/update"
	"evensong/internal/shared/textfile"
)

// ReadValue reads a value from an input. A raw value keeps all its bytes, and so does a binary one: exact is true then.
// The newline after a text is not part of it.
func ReadValue(in io.Reader, raw bool) (value []byte, exact bool, err error) {
	value, err = io.ReadAll(io.LimitReader(in, update.MaxValue+2))
	switch {
	case err != nil:
		return nil, false, err
	case len(value) > update.MaxValue+1:
		return nil, false, cli.Exit(cli.ExitUsage, fmt.Errorf("the value is larger than %d bytes", update.MaxValue))
	case raw || isBinary(value):
		return value, true, nil
	}
	return bytes.TrimSuffix(bytes.TrimSuffix(value, []byte("\n")), []byte("\r")), false, nil
}

// isBinary reports whether a value is not UTF-8, or has control characters other than tab, CR and LF.
func isBinary(value []byte) bool {
	return !utf8.Valid(value) || textfile.HasControls(value) && !json.Valid(value)
}

// Warning returns a warning for the user who stores this value: it is text in another encoding, or looks like JSON but
// is a string. exact is the result of ReadValue. Empty: no warning.
func Warning(value []byte, exact bool) string {
	encoding := textfile.OtherEncoding(value)
	if encoding != "" {
		return fmt.Sprintf("warning: the value is stored as bytes, because it is %s; "+
			"%s, or keep the bytes with --raw", encoding, textfile.SaveAsUTF8)
	}
	text, hasMark := bytes.CutPrefix(value, []byte(textfile.Mark))
	text = bytes.TrimSpace(text)
	if exact || !utf8.Valid(value) || json.Valid(text) {
		return ""
	}
	beginsLikeJSON := len(text) > 0 && strings.IndexByte("{[\"", text[0]) >= 0
	comment := textfile.CommentInJSON(text)
	switch {
	case beginsLikeJSON && comment >= 0, comment == 0 && endsInJSON(text):
		return "warning: the value is stored as a string, because JSON has no comments; remove them"
	case beginsLikeJSON:
		var v any
		err := json.Unmarshal(text, &v)
		return fmt.Sprintf("warning: the value begins like JSON, but is stored as a string: %v", err)
	case hasMark:
		return "warning: the stored string begins with a byte order mark; save the text as UTF-8 without one"
	}
	return ""
}

// endsInJSON reports whether an object or an array follows the first lines, or the first block comment, of a text.
func endsInJSON(text []byte) bool {
	start := startOfJSON.FindIndex(text)
	return start != nil && json.Valid(text[start[1]-1:])
}

var startOfJSON = regexp.MustCompile(`(\n|\*/)\s*[{[]`)

// ParseDelta returns the number that add adds, in JSON.
func ParseDelta(text string) (json.RawMessage, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%q is not a whole number of at most 64 bits", text)
	}
	return strconv.AppendInt(nil, n, 10), nil
}
