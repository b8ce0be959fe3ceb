// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// starters are the functions that start a daemon in the caller's process.
var starters = []string{"daemon.Start", "setup.Start", "setup.Run", "host.Start"}

// ownStarts are patterns for the test files that may start daemons without package testdaemon, each with its reason.
var ownStarts = map[string]string{
	"*/example*_test.go":                        "examples show the code of users",
	"etcdapi/embedded_test.go":                  "it is an example, too",
	"daemon/fixture_test.go":                    "testdaemon imports this package, so this file uses testrig",
	"daemon/large_member_test.go":               "a child process starts the member, outside any test",
	"client/tls_test.go":                        "it builds a machine that waits an hour for handshakes",
	"internal/server/control/drain_test.go":     "the fixture imports this package",
	"internal/server/setup/*_test.go":           "the fixture imports this package",
	"internal/server/host/host_test.go":         "the fixture imports this package, and the machine is an echo",
	"internal/server/host/listen_test.go":       "as host_test.go",
	"internal/server/host/state_test.go":        "as host_test.go",
	"internal/server/host/datadisk_test.go":     "the fixture imports this package, and the disk is a fake",
	"internal/server/host/clients_test.go":      "it tests starts that may fail",
	"internal/server/host/reload_test.go":       "it wraps the machine, and tests changes of the timers",
	"internal/testing/scenario/jointest/*.go":   "its daemons move between hosts, and have a resolver of their own",
	"internal/testing/conformance/main_test.go": "it builds machines with limits that no setting has",
}

func mayStart(name string) bool {
	for pattern := range ownStarts {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		if matches {
			return true
		}
	}
	return false
}

// checkFixture finds tests that start daemons in their own way. A call whose daemon goes to "_" tests a refusal.
func checkFixture(t *tree) []problem {
	var out []problem
	for _, p := range t.packages() {
		for _, f := range p.tests {
			if f.syntax == nil || mayStart(f.path) {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.AssignStmt:
					return len(n.Lhs) != 2 || types.ExprString(n.Lhs[0]) != "_"
				case *ast.CallExpr:
					if slices.Contains(starters, calledName(f, n)) {
						out = append(out, problem{f.path, t.line(n.Pos()), "start this daemon with package testdaemon"})
					}
				}
				return true
			})
		}
	}
	return out
}

// calledName returns the name of the called function, with its package.
func calledName(f *file, call *ast.CallExpr) string {
	name := types.ExprString(call.Fun)
	if strings.Contains(name, ".") {
		return name
	}
	return f.syntax.Name.Name + "." + name
}

func TestDaemonsComeFromFixture(t *testing.T) { report(t, checkFixture(repository(t))) }

func TestFixtureObjects(t *testing.T) {
	code := func(name, body string) *tree { return made(name, goFile(path.Dir(name))+"func f() { "+body+" }") }
	want := []string{"testdaemon"}
	object(t, checkFixture, []row{
		{"own start", code("client/a_test.go", "d, err := daemon.Start(ctx, cfg)"), want},
		{"inside the package", code("daemon/a_test.go", "must(Start(ctx, cfg))"), want},
		{"refusal", code("client/a_test.go", "_, err := daemon.Start(ctx, cfg)"), nil},
		{"fixture", code("client/a_test.go", "testdaemon.New(t).Start(cfg)"), nil},
		{"example", code("client/example_test.go", "d, err := daemon.Start(ctx, cfg)"), nil},
	})
}
