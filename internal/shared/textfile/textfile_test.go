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

func TestLines(t *testing.T) {
	const text = "# Köln 日本 \U0001f600\nkey\n"
	for name, form := range testtext.Forms(text) {
		got, err := Lines([]byte(form))
		if err != nil || strings.ReplaceAll(string(got), "\r", "") != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	wide := testtext.UTF16(Mark+"one\n", binary.LittleEndian)
	for _, c := range []struct {
		name, data, want string
		err              error
	}{
		{"empty", "", "", nil},
		{"only a mark", "\xff\xfe", "", nil},
		{"Latin-1", "K\xf6ln\n", "K\xf6ln\n", nil},
		{"CR", "one\rtwo\r", "one\ntwo\n", nil},
		{"joined files", Mark + "one\n" + Mark + "two\n", "one\ntwo\n", nil},
		{"joined files in UTF-16", wide + wide, "one\none\n", nil},
		{"UTF-8 after UTF-16", wide + "three\n", "one\nthree\n", nil},
		{"newline after UTF-16", wide + "\n", "one\n", nil},
		{"half a pair", wide + "\x00\xd8a\x00", "one\n\xffa", nil},
		{"UTF-16 after UTF-8", "one\na\x00", "one\na\x00", ErrZeroBytes},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", "\x00a\x00", ErrZeroBytes},
	} {
		got, err := Lines([]byte(c.data))
		if string(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %q, %v; want %q, %v", c.name, got, err, c.want, c.err)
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

func TestFindMarker(t *testing.T) {
	for line, want := range map[string]string{
		"; a": ";", "a;b": ";", "a // b": "//", "a\t/* b */": "/*", "*/": "*/", "--a": "--",
		"<!-- a -->": "<!--", "REM a": "REM", "a % b": "%", "remote a": "", "%h.log": "", "5% a": "",
		"http://a": "", "a/*": "", "a--b": "", "-1": "", "": "",
	} {
		got, _ := FindMarker(line)
		if got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
}

// FuzzReader checks that other data passes unchanged, and that each text returns from UTF-16, also byte by byte.
func FuzzReader(f *testing.F) {
	for _, form := range testtext.Forms("a\n\U0001f600") {
		f.Add([]byte(form))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		OtherEncoding(data)
		CommentInJSON(data)
		FindMarker(string(data))
		text := Decode(data)
		if orderOf(data) == nil && !bytes.Equal(text, bytes.TrimPrefix(data, []byte(Mark))) {
			t.Errorf("changed to %q", text)
		}
		if !utf8.Valid(data) {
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
