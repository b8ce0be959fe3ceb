// SPDX-License-Identifier: Apache-2.0

package termsafe

import (
	"encoding/json"
	"strings"
	"testing"
)

// harmful are characters that a terminal obeys, or that change the order of a line: escape, backspace, the codes of C1,
// marks for the direction of text, separators, tags, an invalid byte of UTF-8.
var harmful = []string{"\x1b[2J", "\r", "\a", "\b", "\x7f", "\u009b31m", "\u202e", "\u2067", "\u200f", "\u2028", "\ufeff", "\U000e0041", "\xff"}

func TestHarmfulCharacters(t *testing.T) {
	for _, bad := range harmful {
		s := "a" + bad + "b"
		if got := Name(s); !strings.HasPrefix(got, `"a\`) || !clean(got) {
			t.Errorf("Name(%+q) = %+q", s, got)
		}
		if got := Escape(s); !strings.HasPrefix(got, "a") || !strings.HasSuffix(got, "b") || !clean(got) {
			t.Errorf("Escape(%+q) = %+q", s, got)
		}
		if IsText(s) {
			t.Errorf("IsText(%+q)", s)
		}
	}
}

// clean reports whether a terminal shows s unchanged: ASCII, or the sign for an invalid byte.
func clean(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return (r < ' ' || r > '~') && r != '\ufffd' }) < 0
}

func TestReadableTexts(t *testing.T) {
	for _, s := range []string{"", "#alice#db1", "Grüße", "שלום", "<b>&", `a\u001b`, "日本語 🙂"} {
		if Name(s) != s || Escape(s) != s || !IsText(s) {
			t.Errorf("%q is changed: %s, %s", s, Name(s), Escape(s))
		}
	}
	// The joiner is part of the word, and would make two names look alike.
	if word := "می\u200cخواهم"; !IsText(word) || Name(word) == word {
		t.Errorf("joiners: text %v, name %s", IsText(word), Name(word))
	}
	if two := "one\n\ttwo\n"; !IsText(two) || Escape(two) != two || Name(two) == two {
		t.Errorf("several lines: text %v, %q, name %s", IsText(two), Escape(two), Name(two))
	}
}

// TestEscapedJSON: programs read the same strings.
func TestEscapedJSON(t *testing.T) {
	want := strings.Join(harmful[:len(harmful)-1], " ")
	data, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if _, err := Writer(&b).Write(data); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(b.String()), &got); err != nil || got != want || !clean(b.String()) {
		t.Errorf("%s: %q, %v; want %q", b.String(), got, err, want)
	}
}

// A tab would break the columns of a list, and two keys must not print alike.
func TestNamesInLists(t *testing.T) {
	if Name("a\tb") != `"a\tb"` || Name("a\nb") == Name(`"a\nb"`) || Name(`"a"`) != `"a"` {
		t.Errorf("the names are %s, %s and %s", Name("a\tb"), Name(`"a\nb"`), Name(`"a"`))
	}
}
