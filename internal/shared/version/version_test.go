// SPDX-License-Identifier: Apache-2.0

package version

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"testing"
)

var update = flag.Bool("update", false, "write Number into the files that repeat it")

func TestBuilds(t *testing.T) {
	const checkout = "$Format:%H$\n"
	const ours = "v" + Number
	built := func(main string) *debug.BuildInfo {
		git := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.modified", Value: "true"}}
		return &debug.BuildInfo{Main: debug.Module{Path: main, Version: "v7.0.0"}, Settings: git}
	}
	for _, c := range []struct {
		name, exported string
		info           *debug.BuildInfo
		want           Build
	}{
		{"release with another version", "v0.1.0-rc1 def\n", built("shop"), Build{"v0.1.0-rc1", "def", false}},
		{"archive", "def\n", built(program), Build{ours, "def", false}},
		{"clone", checkout, built(program), Build{ours, "abc", true}},
		{"embedded", checkout, built("shop"), Build{Version: ours}},
		{"no information", "", nil, Build{Version: ours}},
	} {
		if got := buildOf(c.exported, c.info); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// Python and C are built without Go, so they repeat the number. So do the manual's commands.
func TestOneVersion(t *testing.T) {
	for name, before := range map[string]string{
		"CHANGELOG.md":                        `\A# Changelog\s+(?s:## Unreleased\n.*?\n)?## `,
		"RELEASING.md":                        "[`/]v",
		"clients/c/include/evensong/sp.h":     `EVENSONG_VERSION "`,
		"clients/python/evensong/_version.py": `__version__ = "`,
		"docs/install.md":                     `evensong(?:-c)?[-_]`,
		"docs/upgrade.md":                     `evensong_`,
	} {
		path := filepath.Join("../../..", name)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		mention := regexp.MustCompile(`(` + before + `)\d+\.\d+\.\d+`)
		want := mention.ReplaceAll(text, []byte("${1}"+Number))
		switch {
		case !mention.Match(text):
			t.Errorf("%s names no version", name)
		case bytes.Equal(text, want):
		case name == "CHANGELOG.md":
			t.Errorf("%s: begin it with a section for %s", name, Number)
		case !*update:
			t.Errorf("%s names another version than %s: run go generate ./internal/shared/version", name, Number)
		default:
			err = os.WriteFile(path, want, 0o644)
			if err != nil {
				t.Error(err)
			}
		}
	}
}
