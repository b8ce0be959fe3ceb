// SPDX-License-Identifier: Apache-2.0

package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"evensong/internal/testing/testtext"
)

func TestDecode(t *testing.T) {
	const text = "# Köln 日本 \U0001f600\nkey\n"
	for name, form := range testtext.Forms(text) {
		got, _, err := Decode([]byte(form))
		if err != nil || strings.ReplaceAll(string(got), "\r", "") != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	wide := testtext.UTF16(Mark+"one\n", binary.LittleEndian)
	for _, c := range []struct {
		name, data, want string
		line             int
		err              error
	}{
		{name: "empty"},
		{name: "only a mark", data: "\xff\xfe"},
		{name: "Latin-1", data: "K\xf6ln\n", want: "K\xf6ln\n"},
		{name: "U+FFFD in UTF-8", data: Mark + "K\ufffdln\n", want: "K\ufffdln\n"},
		{name: "CRLF converted twice", data: "one\r\r\n", want: "one\r\r\n"},
		{name: "joined files", data: Mark + "one\n" + Mark + "two\n", want: "one\ntwo\n"},
		{name: "joined files in UTF-16", data: wide + wide, want: "one\none\n"},
		{name: "CR", data: "# one\rtwo\r", line: 1, err: errNotText},
		{name: "UTF-8 after UTF-16", data: wide + "three\n", line: 2, err: errUTF16},
		{name: "newline after UTF-16", data: wide + "\n", line: 2, err: errUTF16},
		{name: "half a pair", data: wide + "\x00\xd8a\x00", line: 2, err: errUTF16},
		{name: "UTF-16 without a mark", data: wide[2:], line: 1, err: errNotText},
		{name: "UTF-16 after UTF-8", data: "one\na\x00", line: 2, err: errNotText},
		{name: "UTF-32", data: "\xff\xfe\x00\x00a\x00\x00\x00", line: 1, err: errNotText},
	} {
		got, line, err := Decode([]byte(c.data))
		if string(got) != c.want || line != c.line || !errors.Is(err, c.err) {
			t.Errorf("%s: %q, line %d, %v; want %q, line %d, %v", c.name, got, line, err, c.want, c.line, c.err)
		}
	}
}

// A Reader returns a short first line without another Read, which would block at a terminal.
func TestReaderDoesNotWait(t *testing.T) {
	for _, line := range []string{"\n", "q\n", "quit\n"} {
		r := NewReader(io.MultiReader(strings.NewReader(line), iotest.ErrReader(io.ErrNoProgress)))
		got := make([]byte, 16)
		n, err := r.Read(got)
		if string(got[:n]) != line || err != nil {
			t.Errorf("%q: %q, %v", line, got[:n], err)
		}
	}
}

func TestIsForeignComment(t *testing.T) {
	for text, want := range map[string]bool{
		"; a": true, "// b": true, "/* b */": true, "--a": true, "<!-- a -->": true, "REM a": true, "% b": true,
		"remote a": false, "%h.log": false, "http://a": false, "a/*": false, "a--b": false, "-1": false, "": false,
	} {
		if got := IsForeignComment(text); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}

// FuzzReader checks that other data passes unchanged, and that each text returns from UTF-16, also byte by byte.
func FuzzReader(f *testing.F) {
	for _, form := range testtext.Forms("a\n\U0001f600") {
		f.Add([]byte(form))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, line, err := Decode(data); (err != nil) != (line > 0) {
			t.Errorf("line %d, %v", line, err)
		}
		r := NewReader(bytes.NewReader(data))
		text, _ := io.ReadAll(r)
		if !r.IsUTF16() && !bytes.Equal(text, bytes.TrimPrefix(data, []byte(Mark))) {
			t.Errorf("changed to %q", text)
		}
		if bytes.ContainsRune(data, utf8.RuneError) { // or bytes that are not UTF-8
			return
		}
		for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
			wide := strings.NewReader(testtext.UTF16(Mark+string(data), order))
			got, err := io.ReadAll(NewReader(iotest.OneByteReader(wide)))
			if err != nil || !bytes.Equal(got, data) {
				t.Errorf("%v: %q, %v", order, got, err)
			}
		}
	})
}
