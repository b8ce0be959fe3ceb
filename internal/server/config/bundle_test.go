// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
)

// Each authority of a bundle is used, or has a warning.
func TestBundles(t *testing.T) {
	first, second := string(testcert.New(t).PEM), string(testcert.New(t).PEM)
	block, _ := pem.Decode([]byte(second))
	line := fmt.Sprintf("f:%d:", strings.Count(first, "\n")+1)
	for name, c := range map[string]struct{ rest, warning string }{
		"plain":           {"\n# a comment\n" + second, ""},
		"byte order mark": {"\n\ufeff" + second, ""},
		"no line end":     {second, ""},
		"CRLF":            {"\r\n" + strings.ReplaceAll(second, "\n", "\r\n"), ""},
		"commented out":   {"\n#" + second, line},
		"indented":        {"\n " + strings.ReplaceAll(second, "\n", "\n "), line},
		"cut off":         {"\n" + second[:200], line},
		"no beginning":    {"\n" + second[200:], "no line -----BEGIN"},
		"lost line":       {"\n" + second[:28] + second[28+65:], "does not use this certificate"},
		"trusted":         {"\n" + strings.ReplaceAll(second, "CERTIFICATE", "TRUSTED CERTIFICATE"), "openssl x509"},
		"DER":             {"\n" + string(block.Bytes), "binary data"},
	} {
		certificates, skipped := readBundle("f", []byte(strings.TrimSpace(first)+c.rest))
		isWhole := len(certificates) == 2 && len(skipped) == 0
		isNamed := len(certificates) == 1 && len(skipped) == 1 && strings.Contains(skipped[0].String(), c.warning)
		if c.warning == "" && !isWhole || c.warning != "" && !isNamed {
			t.Errorf("%s: %d certificates, and the warnings %v", name, len(certificates), skipped)
		}
	}
}

// A Kubernetes Secret has its files in base64.
func TestPEMInBase64(t *testing.T) {
	certificate := testcert.New(t).PEM
	encoded := base64.StdEncoding.EncodeToString(certificate)
	for text, want := range map[string]bool{
		encoded: true,
		" " + encoded[:76] + "\r\n " + encoded[76:] + "\n": true,
		string(certificate): false,
		"text":              false,
	} {
		if got := DamageInPEM([]byte(text)); strings.Contains(got, "base64 -d") != want {
			t.Errorf("%.20q: got %q", text, got)
		}
	}
}
