// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"bytes"
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"
)

// Frozen checks that this source encodes a form as a release does. It returns the release's bytes, so that the test can
// decode them too.
//
// The bytes come from the line "form: value" in testdata/COMMIT.txt. To record a form, run its test in a checkout of
// the release, and copy the line from the failure.
func Frozen(t testing.TB, commit, form string, encoded []byte) []byte {
	t.Helper()
	path := "testdata/" + commit[:8] + ".txt"
	text, err := os.ReadFile(path)
	must(t, err)
	_, rest, isRecorded := strings.Cut(string(text), "\n"+form+": ")
	if !isRecorded {
		t.Errorf("%s lacks the line %s: %s", path, form, formatValue(encoded))
		return encoded
	}
	value, _, _ := strings.Cut(rest, "\n")
	released, err := parseValue(value)
	must(t, err)
	if !bytes.Equal(encoded, released) {
		t.Errorf("FROZEN: %s:\n got %s\nwant %s", form, formatValue(encoded), value)
	}
	return released
}

// formatValue returns text in backquotes, and other bytes as hexadecimal digits.
func formatValue(b []byte) string {
	if strconv.CanBackquote(string(b)) {
		return "`" + string(b) + "`"
	}
	return hex.EncodeToString(b)
}

func parseValue(value string) ([]byte, error) {
	if strings.HasPrefix(value, "`") {
		text, err := strconv.Unquote(value)
		return []byte(text), err
	}
	return hex.DecodeString(value)
}
