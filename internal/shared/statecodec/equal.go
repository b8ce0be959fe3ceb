// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// EqualJSON reports whether two texts are JSON with equal values. It compares numbers by their digits. Of several equal
// keys the last one counts, as in a decoded map.
func EqualJSON(a, b []byte) bool {
	if !json.Valid(a) || !json.Valid(b) {
		return false
	}
	if bytes.Equal(a, b) {
		return true
	}
	x, errX := decodeExactly(a)
	y, errY := decodeExactly(b)
	return errX == nil && errY == nil && equalDecoded(x, y)
}

func decodeExactly(b []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}

func equalDecoded(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, equalDecoded)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equalDecoded)
	case string:
		b, ok := b.(string)
		return ok && (a == b || equalQuoted(a, b))
	}
	return a == b
}

// equalQuoted compares the values of string fields with the option "string", which JSON encodes twice.
func equalQuoted(a, b string) bool {
	plain := func(s string) string { return strings.ReplaceAll(s, escapedReplacement, "\ufffd") }
	return strings.HasPrefix(a, `"`) && plain(a) == plain(b)
}

// escapedReplacement is the JSON of a byte that is not valid UTF-8.
const escapedReplacement = `\ufffd`
