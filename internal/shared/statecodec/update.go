// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"reflect"
	"strconv"
	"strings"
)

const exactAdvice = "a number in any is a float64, so use a field of an integer type, a json.Number or a string"

// CheckUpdate refuses the next value of an entry if it carries on a change that decoding the old value as a V has made:
// a rounded number, or a replaced character. It accepts a value in which the caller has replaced that part.
func CheckUpdate[V any](codec Codec, old, next []byte) error {
	if !isJSON(codec) {
		return nil
	}
	var before, after, afterDecoding map[string]int
	for n := range numbers(old) {
		r := rounded(n)
		if r == "" {
			continue
		}
		if before == nil {
			before, after = countNumbers(old), countNumbers(next)
		}
		if after[r] <= before[r] {
			continue
		}
		if afterDecoding == nil {
			afterDecoding = countNumbers(recode(reflect.TypeFor[V](), old))
		}
		if afterDecoding[r] > before[r] {
			return fmt.Errorf("the stored number %s would become %s; %s", n, r, exactAdvice)
		}
	}
	if bytes.Contains(next, []byte("\ufffd")) &&
		min(countReplacements(next), countReplacements(recode(reflect.TypeFor[V](), old))) > countReplacements(old) {
		return errors.New("a stored string is not valid Unicode, and would change; use json.RawMessage for it")
	}
	return nil
}

// countNumbers counts how often JSON has each number.
func countNumbers(b []byte) map[string]int {
	counts := map[string]int{}
	for n := range numbers(b) {
		counts[string(n)]++
	}
	return counts
}

// recode decodes and encodes a value. The result is nil if one of them fails.
func recode(t reflect.Type, b []byte) []byte {
	v := reflect.New(t)
	if json.Unmarshal(b, v.Interface()) != nil {
		return nil
	}
	b, _ = json.Marshal(v.Elem().Interface())
	return b
}

// countReplacements counts the replacement characters in JSON.
func countReplacements(b []byte) int {
	return bytes.Count(b, []byte("\ufffd")) + bytes.Count(b, []byte(`\ufffd`)) + bytes.Count(b, []byte(`\uFFFD`))
}

// numbers yields the numbers in JSON.
func numbers(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		quoted := false
		for i := 0; i < len(b); i++ {
			switch c := b[i]; {
			case c == '"':
				quoted = !quoted
			case c == '\\':
				i++
			case !quoted && (c == '-' || c >= '0' && c <= '9'):
				n := len(b[i:]) - len(bytes.TrimLeft(b[i:], "0123456789+-.eE"))
				if !yield(b[i : i+n]) {
					return
				}
				i += n - 1
			}
		}
	}
}

// A float64 keeps all numbers of exactDigits digits, and distinctDigits digits tell it from all others.
const (
	exactDigits    = 15
	distinctDigits = 17
)

// rounded returns the JSON that a number has after it was a float64; empty: it is the same number. A fraction that is
// only another spelling of a float64, such as 0.10000000000000001, counts as the same.
func rounded(number []byte) string {
	if len(number) <= exactDigits {
		return ""
	}
	text := string(number)
	digits, _, _ := strings.Cut(strings.ToLower(text), "e")
	digits = strings.Trim(strings.Replace(digits, ".", "", 1), "-0")
	if strings.ContainsAny(text, ".eE") && len(digits) <= distinctDigits {
		return ""
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil { // decoding fails too
		return ""
	}
	after, _ := json.Marshal(f) // f is finite
	if !strings.ContainsAny(text, ".eE") && !bytes.ContainsRune(after, 'e') && string(after) != text {
		return string(after) // an integer has one spelling
	}
	was, ok := new(big.Rat).SetString(text)
	is, _ := new(big.Rat).SetString(string(after))
	if ok && was.Cmp(is) == 0 {
		return ""
	}
	return string(after)
}
