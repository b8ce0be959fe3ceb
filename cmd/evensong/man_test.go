// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"evensong/internal/server/config"
)

// TestManPages: each command has a page, the file has one, and each page uses only intended requests.
func TestManPages(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := evensong("man", dir); code != 0 {
		t.Fatalf("man: %d %s", code, stderr)
	}
	for _, name := range []string{"man1/evensong.1", "man1/evensong-serve.1", "man1/evensong-config-check.1", "man5/evensong.conf.5"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
	request := regexp.MustCompile(`^\.(TH|SH|in|nf|fi)( |$)`)
	pages := manPages(newRootCommand())
	for name, page := range pages {
		for line := range strings.SplitSeq(page, "\n") {
			if strings.HasPrefix(line, "'") || strings.HasPrefix(line, ".") && !request.MatchString(line) {
				t.Errorf("%s: a line is taken for a request: %s", name, line)
			}
		}
	}
	for _, s := range config.Settings() {
		if !strings.Contains(pages["evensong.conf.5"], "\n  "+s.Directive+"\n") && s.Directive != "" {
			t.Errorf("evensong.conf(5) lacks %s", s.Directive)
		}
	}
}
