// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// An export has the same meaning and checksum in each encoding.
func TestSavedExports(t *testing.T) {
	testlong.Test(t, "large data")
	from := filled(t)
	for name, form := range testtext.Forms(from.file("main")) {
		to := newCluster(t)
		err := Import(t.Context(), to, strings.NewReader(form), ImportOptions{File: "FILE"}, io.Discard)
		if err != nil || to.export("main") != from.export("main") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The refusal of an edited export names the cause.
func TestCausesInExports(t *testing.T) {
	const (
		head  = `{"format":"evensong data 1","space":"main"}` + "\n"
		entry = `{"map":"m","key":"k","value":1}`
		last  = `{"entries":1,"sha256":"00"}` + "\n"
	)
	for _, c := range []struct {
		file   string
		edited bool
		want   string
	}{
		{entry + "\n", true, `Line 1 lacks "format"`},
		{entry + "\n" + last, false, `Line 1 lacks "format"`},
		{`{"counter":"c","value":1}`, true, `Line 1 lacks "format"`},
		{`{"space":"main","position":8}` + "\n" + entry, true, `Line 1 lacks "format"`},
		{last, true, `Line 1 lacks "format"`},
		{entry[9:] + "\n" + entry + "\n", true, `Line 1 lacks "format"`},
		{"2:" + entry + "\n", true, `Line 1 lacks "format"`},
		{head + entry + "\n", false, "if you have cut it, add --edited"},
		{"# a note\n" + head, true, "Line 1 lacks"},
		{"# K\xf6ln\n" + head, true, "Line 1 lacks"},
		{head + "; a note\n", true, "line 2: the line"},
		{head + "/* a note */\n", false, "line 2: the line"},
		{head + entry + " // a note\n", true, "line 2: the line"},
		{head + entry + "\n--\n", true, "line 3: the line"},
		{head + `{"map":"m","key":"a;b","vaule":"c # d"}`, true, "unknown field"},
		{head + `{"map":"m","key":"K` + "\xf6" + `ln","value":1}`, true, "line 2: the line is not UTF-8"},
		{`{"format":"evensong data 1","space":"K` + "\xf6" + `ln"}` + "\n" + entry, true, "not UTF-8"},
		{head + testtext.WithoutMark(entry), true, "line 2: the line is not an entry"},
		{testtext.Forms(head + entry[:9])["UTF-16LE with mark"] + "\x00\xd8a\x00", true, "line 2: the text is not valid"},
		{"\x1f\x8b\x08\x00", false, "unpack a compressed file"},
		{head + entry + "\n" + `{"entries":1.0,"sha256":"00"}` + "\n", false, "line 3: json"},
		{head + entry + "\n" + `{"entries":1,"sha256":"00",}` + "\n", true, "line 3: invalid character"},
		{testtext.Forms(head + entry + "\n" + last)["UTF-16LE with mark"], false, "PowerShell"},
	} {
		_, err := read(t, strings.NewReader(c.file), c.edited)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v; want %s", c.file, err, c.want)
		}
	}
}

func TestBlankLinesInExport(t *testing.T) {
	file := `{"format":"evensong data 1","space":"main"}` + "\n" + `{"map":"m","key":"k","value":1}` + "\n"
	file += fmt.Sprintf(`{"entries":1,"sha256":"%x"}`+"\n", sha256.Sum256([]byte(file)))
	file = "\n" + strings.Replace(file, "\n", "\n \r\n", 1)
	for rest, isValid := range map[string]bool{"\n": true, "\r\n \n\t": true, "\n{}\n": false} {
		_, err := read(t, strings.NewReader(file+rest), false)
		if (err == nil) != isValid {
			t.Errorf("%q: %v", rest, err)
		}
	}
}
