// SPDX-License-Identifier: Apache-2.0

package testmutant

import (
	"strings"
	"testing"
)

const original = `package p

const limit = 3

type T[K comparable] struct{}

func (*T[K]) First(_ K, more ...int) (n int, err error) { return limit, nil }

// Second has no result.
func Second[K comparable](string, *T[K]) {
	println(limit)
}

func third() {}
`

func TestSwitched(t *testing.T) {
	s, err := parseSource(original)
	if err != nil {
		t.Fatal(err)
	}
	for i, change := range [][2]string{
		{"return limit, nil", "return 2, nil"},
		{"println(limit)\n}", "more()\n}\n\n// more is new.\nfunc more() {}"},
		{"println(limit)", "println(4)"},
	} {
		if err := s.add(i, "name", strings.Replace(original, change[0], change[1], 1)); err != nil {
			t.Fatal(err)
		}
	}
	const want = `package p

const limit = 3

type T[K comparable] struct{}

func (_66 *T[K]) First(_79 K, more ...int) (n int, err error) { if mutant0 { return _66.First_mutant0(_79, more...) }; return limit, nil }

// Second has no result.
func Second[K comparable](_190 string, _198 *T[K]) { if mutant1 { Second_mutant1[K](_190, _198); return }; if mutant2 { Second_mutant2[K](_190, _198); return };
	println(limit)
}

func third() {}

//line name.txt:1
func (*T[K]) First_mutant0(_ K, more ...int) (n int, err error) { return 2, nil }

//line name.txt:1
func Second_mutant1[K comparable](string, *T[K]) {
	more()
}

//line name.txt:1
func more() {}

//line name.txt:1
func Second_mutant2[K comparable](string, *T[K]) {
	println(4)
}
`
	if got := s.switched(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for _, change := range [][2]string{{"limit = 3", "limit = 4"}, {"third()", "third(int)"}, {"func third() {}", "func"}} {
		if err := s.add(9, "name", strings.Replace(original, change[0], change[1], 1)); err == nil {
			t.Errorf("%q for %q is accepted", change[1], change[0])
		}
	}
}

func TestParse(t *testing.T) {
	const text = "# a comment\nkilled by A B\nprofile wide\nfile x.go\n--- old\na\n--- new\n\n--- end\n--- old\nb\nc\n\n--- new\n--- end\n"
	m, err := parse("name", text)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Rules) != 2 || m.Words["profile"] != "wide" || len(m.edits) != 2 ||
		m.edits[0] != (edit{"x.go", "a", ""}) || m.edits[1] != (edit{"x.go", "b\nc\n", ""}) {
		t.Errorf("%+v", m)
	}
	for _, bad := range []string{
		strings.Replace(text, "killed by A B\n", "", 1), strings.Replace(text, "file x.go\n", "", 1),
		strings.TrimSuffix(text, "--- end\n"), "one two three\n" + text,
	} {
		if m, err := parse("name", bad); err == nil {
			t.Errorf("%q is accepted: %+v", bad, m)
		}
	}
}
