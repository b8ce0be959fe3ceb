// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"errors"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// The daemon and its clients read a token file in each encoding, and name a comment in another syntax.
func TestSavedTokenFiles(t *testing.T) {
	const token = "0123456789abcdef0123"
	type row struct{ file, refusal string }
	rows := []row{
		{file: "# K\xf6ln\n" + token},
		{file: testtext.Forms("# tokens\n")["UTF-16LE with mark"] + token + "\n", refusal: "tokens:2: the text"},
		{file: testtext.Forms("# tokens\n")["UTF-16LE with mark"] + token, refusal: "tokens:2: a token has only"},
		{file: "; a note\n" + token, refusal: "tokens:1: comments begin with #"},
		{file: "// tokens\n" + token, refusal: "tokens:1: comments begin with #"},
		{file: "/*\n" + token + "\n*/", refusal: "tokens:1: comments begin with #"},
		{file: token + " -- for Ann", refusal: "tokens:1: comments begin with #"},
		{file: "# tokens\n" + testtext.WithoutMark(token+"\n"), refusal: "tokens:2: the line has zero bytes"},
		{file: token + ";note", refusal: "tokens:1: comments begin with #"},
		{file: "j\xfcrgen " + token},
	}
	for _, form := range testtext.Forms(token + "\n") {
		rows = append(rows, row{file: form})
	}
	for _, c := range rows {
		path := tokenFile(t, c.file)
		tokens, ofDaemon := ReadTokens(path)
		first, ofClient := FirstToken(path)
		if c.refusal != "" {
			for _, err := range []error{ofDaemon, ofClient} {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Errorf("%q: %v; want %s", c.file, err, c.refusal)
				}
			}
			continue
		}
		name, _ := tokens.holder(token)
		if name == "" || first != token {
			t.Errorf("%q: holder %q, %v; first token %q, %v", c.file, name, ofDaemon, first, ofClient)
		}
	}
}

// A token that its author has commented out in another syntax must not stay valid.
func TestCommentedToken(t *testing.T) {
	const token = "0123456789abcdef0123"
	for _, line := range []string{"; " + token, "//ann " + token, "//" + token, "-- " + token, "ann ;" + token} {
		path := tokenFile(t, "bob x"+token+"\n"+line)
		if _, err := ReadTokens(path); !errors.Is(err, ErrCommentedToken) || strings.Contains(err.Error(), token) {
			t.Errorf("%q: %v", line, err)
		}
	}
}
