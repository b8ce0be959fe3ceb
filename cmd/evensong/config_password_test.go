// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

func TestSavedPasswords(t *testing.T) {
	for name, form := range testtext.Forms("Köln\n") {
		var said strings.Builder
		got, err := readPassword(strings.NewReader(form), &said)
		if got != "Köln" || err != nil || said.Len() > 0 {
			t.Errorf("%s: %q, %v, %q", name, got, err, &said)
		}
	}
	var said strings.Builder
	got, _ := readPassword(strings.NewReader("K\xf6ln\n"), &said)
	if got != "K\xf6ln" || !strings.Contains(said.String(), "not UTF-8") {
		t.Errorf("Latin-1: %q, %q", got, &said)
	}
	got, _ = readPassword(strings.NewReader("Bonn \r\n"), &said)
	if got != "Bonn " || !strings.Contains(said.String(), "ends with a space") {
		t.Errorf("a space at the end: %q, %q", got, &said)
	}
	got, err := readPassword(strings.NewReader("\xff\xfea\x00\x00\xd8b\x00"), &said)
	if err == nil {
		t.Errorf("invalid UTF-16: %q", got)
	}
}
