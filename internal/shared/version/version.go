// SPDX-License-Identifier: Apache-2.0

// Package version knows the version of this build. Commands, status, log and metrics all use it.
package version

import (
	"cmp"
	_ "embed"
	"runtime/debug"
	"strings"
	"sync"
)

const (
	module  = "evensong"
	program = module + "/cmd/evensong" // a module of its own
	unknown = "development"
)

// A Build describes the source of a program.
type Build struct {
	Version  string
	Revision string // the commit
	Modified bool   // the checkout had changes
}

// exported names the version and the commit in an archive made by "git archive", which fills in its format.
//
//go:embed version.txt
var exported string

// parse reads exported. Both results are empty in a checkout, and version is empty if the history has no tag.
func parse(exported string) (version, revision string) {
	if strings.Contains(exported, "$") {
		return "", ""
	}
	fields := strings.Fields(exported)
	if len(fields) == 0 {
		return "", ""
	}
	revision = fields[len(fields)-1]
	if len(fields) == 2 && !strings.HasPrefix(fields[0], "%") { // git before 2.32 leaves this part as it is
		version = fields[0]
	}
	return version, revision
}

// This returns the build of Evensong in this program.
func This() Build { return this() }

var this = sync.OnceValue(func() Build {
	info, _ := debug.ReadBuildInfo()
	return buildOf(exported, info)
})

func isOurs(m *debug.Module) bool { return m.Path == module || m.Path == program }

// buildOf prefers exported: the go command may have found another repository around an unpacked archive.
func buildOf(exported string, info *debug.BuildInfo) Build {
	if version, revision := parse(exported); revision != "" || info == nil {
		return Build{Version: cmp.Or(version, unknown), Revision: revision}
	}
	b := Build{Version: unknown}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if isOurs(m) && m.Replace == nil && m.Version != "" && m.Version != "(devel)" {
			b.Version = m.Version
		}
	}
	if !isOurs(&info.Main) {
		return b // the commit is that of a program that embeds a daemon
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}
