// SPDX-License-Identifier: Apache-2.0

package version

import (
	"runtime/debug"
	"testing"
)

// TestVersionOfArchive: a program that was built from an archive of git names the version of the archive.
func TestVersionOfArchive(t *testing.T) {
	const commit = "2c9308f0cb3a6e8c5b8a0d9f8b7e6d5c4b3a2910"
	for _, c := range []struct{ name, text, version, revision string }{
		{"checkout", "$Format:%(describe:tags,match=v[0-9]*) %H$\n", "", ""},
		{"tag", "v0.1.0 " + commit + "\n", "v0.1.0", commit},
		{"after a tag", "v0.1.0-5-g2c9308f " + commit + "\n", "v0.1.0-5-g2c9308f", commit},
		{"no tag", " " + commit + "\n", "", commit},
		{"old git", "%(describe:tags,match=v[0-9]*) " + commit + "\n", "", commit},
		{"empty", "", "", ""},
	} {
		if version, revision := parse(c.text); version != c.version || revision != c.revision {
			t.Errorf("%s: version %q, revision %q", c.name, version, revision)
		}
	}
}

func TestBuilds(t *testing.T) {
	const checkout = "$Format:%H$"
	git := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}}
	ours, theirs := debug.Module{Path: module, Version: "v0.2.0"}, debug.Module{Path: "shop", Version: "v7.0.0"}
	for _, c := range []struct {
		name, exported string
		info           *debug.BuildInfo
		want           Build
	}{
		{"release", "v0.1.0 def", &debug.BuildInfo{Main: theirs, Settings: git}, Build{"v0.1.0", "def", false}},
		{"clone", checkout, &debug.BuildInfo{Main: ours, Settings: git}, Build{"v0.2.0", "abc", false}},
		{"program in a clone", checkout, &debug.BuildInfo{
			Main: debug.Module{Path: "evensong/cmd/evensong", Version: "v0.2.0"},
			Deps: []*debug.Module{{Path: module, Version: "(devel)"}}, Settings: git,
		}, Build{"v0.2.0", "abc", false}},
		{"embedded", checkout, &debug.BuildInfo{Main: theirs, Deps: []*debug.Module{&ours}, Settings: git},
			Build{Version: "v0.2.0"}},
		{"no information", checkout, nil, Build{Version: unknown}},
	} {
		if got := buildOf(c.exported, c.info); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}
