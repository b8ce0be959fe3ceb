// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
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
	isControl := func(c rune) bool { return c < ' ' && !strings.ContainsRune("\t\r\n", c) || c == 0x7f }
	return !utf8.Valid(value) || bytes.ContainsFunc(value, isControl) && !json.Valid(value)
}

// Warning returns a warning for the user who stores this value: it is not text, or looks like JSON but is a string.
// exact is the result of ReadValue. Empty: no warning.
func Warning(value []byte, exact bool) string {
	text, hasMark := bytes.CutPrefix(value, []byte(textfile.Mark))
	text = bytes.TrimSpace(text)
	switch {
	case exact || !utf8.Valid(value):
		return "warning: the value is stored as bytes, because it is not text in UTF-8; if that is right, add --raw"
	case json.Valid(text):
	case bytes.IndexAny(text, `{["`) == 0:
		err := json.Unmarshal(text, new(any))
		return fmt.Sprintf("warning: the value begins like JSON, but is stored as a string: %v", err)
	case hasMark:
		return "warning: the stored string begins with a byte order mark; save the text as UTF-8 without one"
	}
	return ""
}

// ParseDelta returns the number that add adds, in JSON.
func ParseDelta(text string) (json.RawMessage, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%q is not a whole number of at most 64 bits", text)
	}
	return strconv.AppendInt(nil, n, 10), nil
}
