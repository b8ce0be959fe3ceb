// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// write writes a Go file whose statements begin in line 3.
func write(t *testing.T, root, path string, statements ...string) {
	t.Helper()
	path = filepath.Join(root, path)
	text := "package p\nfunc _() {\n" + strings.Join(statements, "\n") + "\n}\n"
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

func TestForms(t *testing.T) {
	root := t.TempDir()
	for statement, advice := range map[string]string{ // empty: the statement is allowed
		"if a && b && c && d && e && f {}":    manyTerms,
		"return a || !(b && c) || (d && e)":   manyTerms,
		"return a && b && c && f(d || e)":     "",
		"x = a || b && c":                     noBrackets,
		"for a && b || c {}":                  noBrackets,
		"x = a || (b && c)":                   "",
		"a, b, c = 1, 2, 3":                   manyValues,
		"a, b, c := 1, 2, 3":                  manyValues,
		"var a, b, c = 1, 2, 3":               manyValues,
		"a, b = b, a":                         "",
		"a, b, c := f()":                      "",
		"if f(); a {}":                        hiddenInIf,
		"if m.a = f(); m.a {}":                hiddenInIf,
		"if a {} else if n++; n > 1 {}":       hiddenInIf,
		"if err := f(); err != nil {}":        "",
		"if m.a, err = f(); err != nil {}":    "",
		"if v, ok := m[k]; ok && f(v) > 0 {}": "",
	} {
		write(t, root, "a.go", statement)
		var want []string
		if advice != "" {
			want = []string{"a.go:3: " + advice}
		}
		got, err := checkFile(root, "a.go", []span{{3, 4}})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", statement, got, err, want)
		}
	}
}

func TestOnlyNewLinesCount(t *testing.T) {
	root := t.TempDir()
	run := func(args ...string) {
		t.Helper()
		_, err := git(root, append([]string{"-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
	}
	commit := func() {
		run("add", ".")
		run("commit", "--no-gpg-sign", "-m", "change")
	}
	const old = "a, b, c = 1, 2, 3"
	run("init")
	write(t, root, "a.go", old, "x = a && b &&", "c && d")
	write(t, root, "moved.go", "if f(); a {}")
	commit()
	_, err := check(root)
	if err == nil {
		t.Error("no error without the anchor")
	}
	write(t, root, anchor)
	commit()

	write(t, root, "a.go", "d, e, f = 4, 5, 6", "\t"+old, "x = a && b &&", "c && d && e")
	write(t, root, "testdata/a.go", old)
	write(t, root, anchor, "changed()")
	run("mv", "moved.go", "renamed.go")
	commit()
	write(t, root, "new_windows_test.go", old)
	got, err := check(filepath.Join(root, "tools"))
	want := []string{"a.go:3: " + manyValues, "a.go:6: " + manyTerms, "new_windows_test.go:3: " + manyValues}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v; want %q", got, err, want)
	}

	run("clone", "--depth=1", "--no-local", ".", "shallow")
	_, err = check(filepath.Join(root, "shallow"))
	if err == nil {
		t.Error("no error in a shallow clone")
	}
}
