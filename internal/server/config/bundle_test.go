// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

// Each authority of a bundle is used, or has a warning.
func TestBundles(t *testing.T) {
	first, second := string(testcert.New(t).PEM), string(testcert.New(t).PEM)
	line := fmt.Sprintf("f:%d:", strings.Count(first, "\n")+1)
	for name, c := range map[string]struct{ rest, warning string }{
		"plain":           {"\n# a comment\n" + second, ""},
		"byte order mark": {"\n\ufeff" + second, ""},
		"CRLF":            {"\r\n" + strings.ReplaceAll(second, "\n", "\r\n"), ""},
		"no line end":     {second, ""},
		"commented out":   {"\n#" + second, line},
		"indented":        {"\n " + strings.ReplaceAll(second, "\n", "\n "), line},
		"cut off":         {"\n" + second[:200], line},
		"no beginning":    {"\n" + second[200:], "no line -----BEGIN"},
		"lost line":       {"\n" + second[:28] + second[28+65:], "does not use this certificate"},
		"trusted":         {"\n" + strings.ReplaceAll(second, "CERTIFICATE", "TRUSTED CERTIFICATE"), "openssl x509"},
	} {
		certificates, skipped := readBundle("f", []byte(strings.TrimSpace(first)+c.rest))
		isWhole := len(certificates) == 2 && len(skipped) == 0
		isNamed := len(certificates) == 1 && len(skipped) == 1 && strings.Contains(skipped[0].String(), c.warning)
		if c.warning == "" && !isWhole || c.warning != "" && !isNamed {
			t.Errorf("%s: %d certificates, and the warnings %v", name, len(certificates), skipped)
		}
	}
}

// A bundle that cat has joined with binary data gets a report with the line.
func TestJoinedBundles(t *testing.T) {
	first, second := string(testcert.New(t).PEM), string(testcert.New(t).PEM)
	lines := strings.Count(first, "\n")
	for file, line := range map[string]int{
		first + "\x30\x82\x00":                               lines + 1,
		testtext.Forms(first)["UTF-16LE with mark"] + second: lines + 1,
	} {
		certificates, skipped := readBundle("f", []byte(file))
		if len(certificates) > 1 || len(skipped) == 0 || skipped[len(skipped)-1].Line != line {
			t.Errorf("%d certificates and %v; want line %d", len(certificates), skipped, line)
		}
	}
}
