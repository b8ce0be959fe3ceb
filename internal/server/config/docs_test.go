// SPDX-License-Identifier: Apache-2.0

package config

import (
	"regexp"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// TestReferenceIsComplete: the reference page has the table of all settings, which -update writes. It names the default
// files, and has an example without problems.
func TestReferenceIsComplete(t *testing.T) {
	const path = "../../../docs/configuration.md"
	page := string(testtext.ReadFile(t, path))
	if *rewrite {
		table := regexp.MustCompile(`(?m)^\| directive, flag(.*\n\|)*.*\n`)
		page = table.ReplaceAllLiteralString(page, Table())
		testtext.WriteFile(t, path, page)
	}
	if !strings.Contains(page, "\n"+Table()+"\n") {
		t.Error("the table of settings is not that of the program: go test ./internal/server/config -run TestReferenceIsComplete -update")
	}
	for _, k := range keywords {
		if !strings.Contains(page, "`"+k+"`") && !strings.Contains(page, "    "+k+" ") {
			t.Errorf("directive %s is not in the reference", k)
		}
	}
	for _, s := range settings {
		if s.Flag != "" && (!strings.Contains(page, "`--"+s.Flag+"`") || !strings.Contains(page, "`"+s.Variable()+"`")) {
			t.Errorf("flag --%s or its variable is not in the reference", s.Flag)
		}
	}
	for _, e := range eventTypes {
		if !regexp.MustCompile(`\b` + e + `\b`).MatchString(page) {
			t.Errorf("event type %s is not in the reference", e)
		}
	}
	at := 0
	for _, file := range SearchPath {
		n := strings.Index(page[at:], "`"+file+"`")
		if n < 0 {
			n = strings.Index(page[at:], "`./"+file+"`")
		}
		if n < 0 {
			t.Fatalf("%s is not at its place in the order of search", file)
		}
		at += n
	}
	_, rest, _ := strings.Cut(page, "\n    # Two daemons")
	example, _, _ := strings.Cut(rest, "\n\n")
	if c, err := Parse("example", []byte("# "+example)); err != nil || len(c.Daemons) != 3 || len(c.Warnings) != 0 {
		t.Errorf("example of the reference: %d daemons, %v, %v", len(c.Daemons), c.Warnings, err)
	}
}
