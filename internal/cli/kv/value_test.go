// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// TestValueForms: the output of get for each input of put.
func TestValueForms(t *testing.T) {
	s := NewSession(newFake(t), cli.Options{})
	for _, c := range []struct {
		input         string
		raw, terminal bool
		want          string
	}{
		{input: "first\r\nsecond\r\n", want: "first\r\nsecond\n"},
		{input: "\x08\x01\x10\r", want: "\x08\x01\x10\r"},
		{input: "zeros\x00\x00\n", want: "zeros\x00\x00\n"},
		{input: "\ufeff{\"a\": 1}\r\n", want: "{\"a\":1}\n"},
		{input: "first\r\nsecond\r\n", raw: true, want: "first\r\nsecond\r\n"},
		{input: "{\"a\": 1}\n", raw: true, want: "{\"a\": 1}\n"},
		{input: `"quoted"`, raw: true, want: `"quoted"`},
		{input: "", raw: true, want: ""},
		{input: "\x1b[2J", terminal: true, want: `"\x1b[2J"` + "\n"},
		{input: `"\u001b[2J"`, terminal: true, want: `"\x1b[2J"` + "\n"},
		{input: "two\r\nlines", terminal: true, want: "two\r\nlines\n"},
	} {
		value, exact, err := ReadValue(strings.NewReader(c.input), c.raw)
		if err != nil {
			t.Fatal(err)
		}
		put := datajson.Request{Do: datajson.DoPut, Map: "m", Key: "k", Bytes: value}
		if !exact {
			put.Value, put.Bytes = datajson.ParseValue(value)
		}
		var out strings.Builder
		for _, r := range []datajson.Request{put, {Do: datajson.DoGet, Map: "m", Key: "k", Raw: c.raw}} {
			if err := s.Do(t.Context(), r, Output{Writer: &out, Terminal: c.terminal}); err != nil {
				t.Fatal(err)
			}
		}
		if out.String() != c.want {
			t.Errorf("%+v: got %q", c, &out)
		}
	}
}
