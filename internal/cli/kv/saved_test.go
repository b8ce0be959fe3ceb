// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testtext"
)

// put keeps each byte of text in another encoding, and warns of it.
func TestSavedValues(t *testing.T) {
	const town = `{"town":"Köln"}` + "\n"
	warnings := map[string]string{
		town: "", "\ufeff" + town: "", "plain; text": "", "// a path": "",
		"\x89PNG\r\n\x1a\n":          "stored as bytes",
		testtext.WithoutMark("Bonn"): "stored as bytes",
		"{\"town\":\"K\xf6ln\"}":     "stored as bytes",
		"K\xf6ln\n":                  "stored as bytes",
		"\ufeffplain":                "byte order mark",
		"{\n-- a note\n}":            "stored as a string",
		"[1] ; a note":               "stored as a string",
	}
	for name, form := range testtext.Forms(town) {
		if strings.Contains(name, "UTF-16") {
			warnings[form] = "stored as bytes"
		}
	}
	for input, want := range warnings {
		value, exact, err := ReadValue(strings.NewReader(input), false)
		if err != nil || exact && string(value) != input {
			t.Errorf("%q: read as %q, %v", input, value, err)
		}
		got := Warning(value, exact)
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: warning %q; want %q", input, got, want)
		}
	}
}

func TestSavedSteps(t *testing.T) {
	for name, form := range testtext.Forms("# a note\nput m/k Köln\nadd n\n") {
		steps, err := ReadSteps(strings.NewReader(form))
		if err != nil || !slices.Equal(steps, []string{"put m/k Köln", "add n"}) {
			t.Errorf("%s: %q, %v", name, steps, err)
		}
	}
	for _, c := range []struct{ input, refusal, warning string }{
		{input: "put m/k \"a ; b\"\nput m/l http://a;b"},
		{input: "; a note\nadd n", refusal: "; a note"},
		{input: "/* a note */\nadd n", refusal: "/* a note"},
		{input: "add n 1 -- a note", refusal: "-- a note"},
		{input: "delete m/k # a note", refusal: "# a note"},
		{input: "{\n// a note\n\"then\":[]}", refusal: "invalid character '/'"},
		{input: "add n\n" + testtext.WithoutMark("add m\n"), refusal: `a\x00d`},
		{input: strings.Repeat("# a note\n", update.MaxUpdate/4) + "add n", refusal: "larger than"},
		{input: "put m/k 5 // a note", warning: "a comment needs its own line"},
		{input: "if m/k = 5 # a note", warning: "a comment needs its own line"},
		{input: "put m/k K\xf6ln", warning: "not UTF-8"},
		{input: "put m/k 1\rput m/l 2\r", warning: "carriage return"},
	} {
		tr := &Transaction{}
		steps, err := ReadSteps(strings.NewReader(c.input))
		if err == nil {
			tr, err = ParseTransaction("main", steps)
		}
		if err != nil {
			if c.refusal == "" || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%.60q: %v; want %q", c.input, err, c.refusal)
			}
			continue
		}
		said := strings.Join(tr.warnings, "\n")
		isNamed := strings.Contains(said, c.warning) && (said == "") == (c.warning == "")
		if c.refusal != "" || !isNamed {
			t.Errorf("%.60q: accepted with %q; want %q", c.input, said, c.refusal+c.warning)
		}
	}
}
