// SPDX-License-Identifier: Apache-2.0

// Package version knows the version of this build. Commands, status, log, metrics and packages all use it.
package version

import (
	_ "embed"
	"runtime/debug"
	"strings"
	"sync"
)

//go:generate go test -run TestOneVersion -update

// Number is the version of this source. go generate writes it into the Python client, the C library and the manual.
const Number = "0.9.0"

const (
	module  = "evensong"
	program = module + "/cmd/evensong" // a module of its own
)

// A Build describes the source of a program.
type Build struct {
	Version  string
	Revision string // the commit
	Modified bool   // the checkout had changes
}

// exported names the commit in an archive made by "git archive", which fills in its format. The command release can
// write another version before the commit.
//
//go:embed version.txt
var exported string

// This returns the build of Evensong in this program.
func This() Build { return this() }

var this = sync.OnceValue(func() Build {
	info, _ := debug.ReadBuildInfo()
	return buildOf(exported, info)
})

// buildOf prefers exported: the go command may have found another repository around an unpacked archive.
func buildOf(exported string, info *debug.BuildInfo) Build {
	b := Build{Version: "v" + Number}
	fields := strings.Fields(exported)
	isCheckout := len(fields) == 0 || strings.Contains(exported, "$")
	if !isCheckout {
		b.Revision = fields[len(fields)-1]
		if len(fields) == 2 {
			b.Version = fields[0]
		}
		return b
	}
	if info == nil || (info.Main.Path != module && info.Main.Path != program) {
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
