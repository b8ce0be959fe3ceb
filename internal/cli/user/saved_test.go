// SPDX-License-Identifier: Apache-2.0

package user

import (
	"io"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

func TestSavedScripts(t *testing.T) {
	for name, form := range testtext.Forms("j Köln\nq\n") {
		scr, _ := newCommandScreen(strings.NewReader(form), io.Discard, io.Discard)
		for _, want := range []string{"j Köln", "q"} {
			got, err := scr.readLine()
			if got != want || err != nil {
				t.Errorf("%s: %q, %v; want %q", name, got, err, want)
			}
		}
	}
}

// Lines of messages in another encoding cause one warning.
func TestSavedMessages(t *testing.T) {
	forms := testtext.Forms("Köln\nBonn\n")
	forms["Latin-1"] = "Bonn\nK\xf6ln\nK\xf6ln\n"
	for name, form := range forms {
		warnings := 0
		w := encodingWarner{warn: func(string) { warnings++ }}
		for l := range readMessages(t.Context(), strings.NewReader(form), 100) {
			w.check([]byte(l.text))
		}
		want := 1
		if name == "UTF-8" || name == "CRLF" {
			want = 0
		}
		if warnings != want {
			t.Errorf("%s: %d warnings, want %d", name, warnings, want)
		}
	}
}
