// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// everything in the right column of the policy means all packages named in lines above it.
const everything = "everything above"

// policy lists the allowed imports: package, directory, direct imports. The relation is transitive: a package may also
// import the imports of its imports. A package in a directory below a listed one counts as that one.
// The longest directory decides, and DIR/* stands only for the packages below DIR.
//
// Neighboring layers do not know each other: order and node connect them. The protocols do not know that there are
// sockets. The public packages do not make an application depend on a daemon. Changing a line needs a decision record.
//
// Tests are free, except that the language forbids cycles: a test of the client may start a daemon.
var policy = []struct{ name, dir, may string }{
	{"advice", "internal/proto/advice", ""},
	{"prefetch", "internal/proto/prefetch", ""},
	{"shares", "internal/proto/shares", ""},
	{"buf", "internal/proto/buf", ""},
	{"seq", "internal/proto/seq", ""},
	{"evs", "internal/proto/evs", "seq advice"},
	{"crc32c", "internal/proto/crc32c", ""},
	{"packet", "internal/proto/packet", "evs crc32c buf"},
	{"frame", "internal/proto/frame", "evs"},
	{"rtt", "internal/proto/rtt", ""},
	{"path", "internal/proto/path", "packet"},
	{"congestion", "internal/proto/congestion", ""},
	{"ring", "internal/proto/ring", "path rtt congestion"},
	{"health", "internal/proto/health", "rtt"},
	{"peers", "internal/proto/peers", "packet"},
	{"detect", "internal/proto/detect", "peers health"},
	{"admit", "internal/proto/admit", "peers"},
	{"membership", "internal/proto/membership", "detect admit"},
	{"order", "internal/proto/order", "ring membership prefetch"},
	{"groups", "internal/proto/groups", "packet"},
	{"access", "internal/proto/access", ""},
	{"session", "internal/proto/session", "frame access buf"},
	{"flush", "internal/proto/flush", "evs"},
	{"binfmt", "internal/proto/binfmt", ""},
	{"transfer", "internal/proto/transfer", "evs binfmt"},
	{"update", "internal/proto/update", "binfmt"},
	{"disklog", "internal/proto/disklog", "update advice"},
	{"btree", "internal/proto/btree", "update"},
	{"data", "internal/proto/data", "btree advice disklog"},
	{"slots", "internal/proto/slots", "update"},
	{"quorum", "internal/proto/quorum", "update"},
	{"lineage", "internal/proto/lineage", "update"},
	{"choice", "internal/proto/choice", "evs quorum lineage"},
	{"replica", "internal/proto/replica", "choice data rtt"},
	{"datajson", "internal/proto/datajson", "data"},
	{"dataserver", "internal/proto/dataserver", "frame datajson access shares"},
	{"persist", "internal/proto/persist", "replica"},
	{"node", "internal/proto/node", "order groups session frame persist dataserver slots"},

	{"termsafe", "internal/shared/termsafe", ""},
	{"errno", "internal/shared/errno", ""},
	{"secret", "internal/shared/secret", ""},
	{"textfile", "internal/shared/textfile", ""},
	{"version", "internal/shared/version", ""},
	{"longname", "internal/admin/longname", ""},
	{"shm", "internal/shared/shm", "slots"},
	{"inproc", "internal/shared/inproc", "shm advice"},
	{"durable", "internal/shared/durable", ""},
	{"wal", "internal/server/wal", "replica durable"},
	{"disk", "internal/server/disk", "node wal errno"},
	{"check", "internal/sim/check", "evs"},
	{"budget", "internal/server/budget", "shares"},
	{"web", "internal/admin/web", ""},
	{"simui", "internal/admin/simui", "web"}, // it has the simulator as a file, and imports none of it
	{"history", "internal/admin/history", "membership durable"},
	{"ping", "internal/admin/ping", "packet"},
	{"scrape", "internal/admin/scrape", ""},
	{"jitter", "internal/shared/jitter", ""},
	{"profiler", "internal/admin/profiler", "jitter"},
	{"api", "internal/admin/api", "history disklog ping data path termsafe"},
	{"admin", "internal/admin", "errno api scrape profiler web ping simui secret textfile longname datajson budget"},
	{"password", "internal/server/password", ""},
	{"seal", "internal/server/seal", ""},
	{"transport", "internal/server/transport", "packet errno"},
	{"tlsgate", "internal/server/tlsgate", ""},
	{"streams", "internal/server/streams", "transport tlsgate"},
	{"config", "internal/server/config", "node password seal secret textfile streams"},
	{"virtual", "internal/sim/virtual", "packet"},
	{"network", "internal/sim/network", "virtual"},
	{"sim", "internal/sim", "check virtual disk"},
	{"logging", "internal/server/logging", "config termsafe"},
	{"statedir", "internal/server/statedir", "disk"},
	{"goruntime", "internal/server/goruntime", "shares"},
	{"listener", "internal/server/listener", "advice errno"},
	{"host", "internal/server/host",
		"budget password statedir goruntime listener streams seal api ping inproc version termsafe"},
	{"control", "internal/server/control", "host admin config"},
	{"setup", "internal/server/setup", "control"},
	{"rig", "internal/sim/rig", "setup network"},

	{"datalink", "internal/shared/datalink", "frame"},
	{"inbox", "internal/shared/inbox", ""},
	{"client", "client", "frame datalink inbox errno jitter"},
	{"vsync", "vsync", "client flush transfer"},
	{"statecodec", "internal/shared/statecodec", ""},
	{"backlog", "internal/shared/backlog", "disklog"},
	{"snapstream", "internal/shared/snapstream", "binfmt"},
	{"admission", "internal/shared/admission", ""},
	{"backupfile", "internal/shared/backupfile", ""},
	{"storedir", "internal/shared/storedir", "durable"},
	{"machines", "internal/machines", "client update inproc statecodec backlog backupfile snapstream storedir"},
	{"replicated", "replicated", "vsync machines admission"},
	{"cli", "internal/cli", "client config"},
	{"amount", "internal/shared/amount", ""},
	{"scratch", "internal/shared/scratch", ""},
	{"dataclient", "internal/shared/dataclient", "client datajson"},
	{"backup", "internal/backup", "dataclient dataserver amount backupfile password scratch termsafe textfile wal"},
	{"daemon", "daemon", "setup backup replicated"},
	{"evensongtest", "evensongtest", "network node replicated streams"},

	{"docs", "docs", ""},                          // the manual's pages, for the program
	{"testport", "internal/testing/testport", ""}, // reserves ports for tests
	{"clients", "clients", ""},                    // clients in other languages, with their manuals and tests
	{"commands", "internal/cli/*", everything},
	{"etcdapi", "etcdapi", everything}, // below cli: the root module must not import it
	{"cmd", "cmd", everything},

	// Not part of the program: this package, end-to-end tests, and small programs like those of users.
	{"source", "release/source", ""}, // files of a commit
	{"repolint", "internal/testing/repolint", ""},
	{"testcert", "internal/testing/testcert", ""},                     // certificates for tests
	{"testtext", "internal/testing/testtext", ""},                     // encoded texts, and a buffer for logs
	{"testcluster", "internal/testing/testcluster", "testport"},       // starts the processes of tests and benchmarks
	{"testseed", "internal/testing/testseed", ""},                     // chooses the seeds of random tests
	{"testlong", "internal/testing/testlong", ""},                     // marks the tests that a plain go test skips
	{"testmutant", "internal/testing/testmutant", ""},                 // plants errors in the source of a package under test
	{"testlinear", "internal/testing/testlinear", "frame slots data"}, // programs whose calls must be linearizable
	{"conformance", "internal/testing/conformance", ""},               // its tests start daemons, and speak to them without our codec
	{"testwait", "internal/testing/testwait", ""},
	{"testsearch", "internal/testing/testsearch", "testseed"},
	{"spec", "internal/testing/spec", ""},
	{"testpause", "internal/testing/testpause", ""},
	{"testrig", "internal/testing/testrig", "rig testwait"},
	{"testwire", "internal/testing/testwire", "testrig"},
	{"testdaemon", "internal/testing/testdaemon", "daemon testrig testport"},
	{"scenario", "internal/testing/scenario", "daemon rig"},
	{"interop", "internal/testing/interop", "client testdaemon check testlong"},
	{"testrelease", "internal/testing/testrelease", "source testcluster testlong"},
	{"e2e", "internal/testing/e2e", everything},
	{"examples", "examples", "client vsync replicated daemon evensongtest"},
	{"release", "release", "simui source version"}, // builds archives and packages
}

// forbidden pairs stay forbidden through any number of steps, independent of the table above. from is a name of that
// table. to is such a name, or a foreign import path in quotes, which includes the packages below it.
var forbidden = []struct{ from, to, why string }{
	{"host", "admin", "the event loop fills the API's types, and knows no server"},
	{"host", `"net/http"`, "the event loop fills the API's types, and knows no server"},
	{"daemon", `"net/http/pprof"`, "its import publishes /debug/pprof/"},
	{"daemon", `"expvar"`, "its import publishes /debug/vars"},
	{"daemon", `"github.com/prometheus/client_golang"`, "it imports expvar, and registers metrics"},
	{"etcdapi", `"github.com/prometheus/client_golang"`, "it imports expvar, and registers metrics"},
	{"daemon", `"github.com/spf13"`, "a library has no command line"},
	{"groups", "order", "groups get one stream of messages and configurations; how it comes about is not their business"},
	{"replicated", "data", "a client needs the encoding of updates, and not the state of a daemon"},
	{"session", "groups", "a session is one client's conversation; node routes between the two"},
	{"ring", "membership", "a ring orders within a membership that somebody else agreed on"},
	{"detect", "membership", "the detector returns verdicts, and the agreement acts on them"},
	{"admit", "membership", "the gate reaches the agreement only through its Host"},
	{"detect", "admit", "the health of a daemon does not depend on its cluster"},
	{"admit", "detect", "the cluster of a daemon does not depend on its health"},
	{"client", "host", "an application does not carry a daemon"},
	{"daemon", "cli", "the library sits below the commands, and has no exit codes"},
	{"daemon", "commands", "the library sits below the commands"},
	{"host", "sim", "what runs in production does not know that it can be simulated"},
}

// stdOnly are the packages that applications import. Through any number of steps, they may import only the standard
// library, themselves and the pure packages that the policy gives them.
var stdOnly = []string{"client", "vsync", "replicated"}

// reach is the policy's closure: for each package all that it may import.
func reach() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	for _, p := range policy {
		set := map[string]bool{p.name: true} // packages below one listed directory may import each other
		if p.may == everything {
			for name := range all {
				set[name] = true
			}
		} else {
			for _, m := range strings.Fields(p.may) {
				if all[m] == nil {
					panic(fmt.Sprintf("policy: %s may import %s, which is not in a line above it", p.name, m))
				}
				maps.Copy(set, all[m])
			}
		}
		all[p.name] = set
	}
	return all
}

// named is the policy's name for a directory, "" if none.
func named(dir string) (name string) {
	longest := 0
	for _, p := range policy {
		isBelow := strings.HasPrefix(dir, strings.TrimSuffix(p.dir, "/*")+"/")
		if (dir == p.dir || isBelow) && len(p.dir) > longest {
			name, longest = p.name, len(p.dir)
		}
	}
	return name
}

// An edge is one import of a file.
type edge struct {
	file *file
	line int
	path string // as written
	dir  string // directory inside the module, "" if the package is not ours
}

// leadsTo reports whether the import is the target of a forbidden pair.
func (e edge) leadsTo(to string) bool {
	foreign, err := strconv.Unquote(to)
	if err == nil {
		return strings.HasPrefix(e.path+"/", foreign+"/")
	}
	return e.dir != "" && named(e.dir) == to
}

func (t *tree) imports(f *file) []edge {
	var edges []edge
	if f.syntax == nil {
		return nil
	}
	for _, spec := range f.syntax.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue // gofmt reports it
		}
		e := edge{file: f, line: t.line(spec.Pos()), path: p}
		if p == t.module {
			e.dir = "."
		} else if rest, ok := strings.CutPrefix(p, t.module+"/"); ok {
			e.dir = rest
		}
		edges = append(edges, e)
	}
	return edges
}

// isStd distinguishes the standard library from modules by the first path element, like the go command.
func isStd(importPath string) bool {
	first, _, _ := strings.Cut(importPath, "/")
	return !strings.Contains(first, ".")
}

// checkImports compares each import with the policy.
func checkImports(t *tree) []problem {
	var out []problem
	may := reach()
	for _, p := range t.packages() {
		from := named(p.dir)
		if from == "" {
			out = append(out, problem{p.dir, 0, "no line in the import policy (internal/testing/repolint/policy_test.go) covers this package"})
			continue
		}
		for _, f := range p.code {
			for _, e := range t.imports(f) {
				if e.dir == "" {
					continue
				}
				if from == "examples" && strings.HasPrefix(e.dir, "internal/") {
					out = append(out, problem{f.path, e.line, "an example imports what its reader cannot: " + e.path})
					continue
				}
				if to := named(e.dir); !may[from][to] {
					out = append(out, problem{f.path, e.line, fmt.Sprintf("%s may not import %s", from, e.path)})
				}
			}
		}
	}
	return out
}

// A route is how one gets from a package to something it imports through others.
type route []string

func (r route) String() string { return strings.Join(r, " -> ") }

// closure walks everything that the package imports, code only, and calls visit with each import and the route to it.
// visit is called once per import path.
func (t *tree) closure(start *pkg, visit func(e edge, r route)) {
	byDir := map[string]*pkg{}
	for _, p := range t.packages() {
		byDir[p.dir] = p
	}
	seen := map[string]bool{start.dir: true}
	var walk func(p *pkg, r route)
	walk = func(p *pkg, r route) {
		r = append(slices.Clone(r), p.dir)
		for _, f := range p.code {
			for _, e := range t.imports(f) {
				key := e.path
				if e.dir != "" {
					key = e.dir
				}
				if seen[key] {
					continue
				}
				seen[key] = true
				visit(e, r)
				if next := byDir[e.dir]; next != nil {
					walk(next, r)
				}
			}
		}
	}
	walk(start, nil)
}

// checkForbidden looks for the forbidden pairs along all routes.
func checkForbidden(t *tree) []problem {
	var out []problem
	for _, p := range t.packages() {
		for _, rule := range forbidden {
			if named(p.dir) != rule.from {
				continue
			}
			t.closure(p, func(e edge, r route) {
				if e.leadsTo(rule.to) {
					out = append(out, problem{e.file.path, e.line, fmt.Sprintf("%s -> %s: %s must not reach %s: %s", r, cmp.Or(e.dir, e.path), rule.from, rule.to, rule.why)})
				}
			})
		}
	}
	return out
}

// checkStdOnly looks for anything but the standard library and the named packages below the public client packages.
func checkStdOnly(t *tree) []problem {
	var out []problem
	may := reach()
	for _, p := range t.packages() {
		from := named(p.dir)
		if !slices.Contains(stdOnly, from) {
			continue
		}
		t.closure(p, func(e edge, r route) {
			switch {
			case e.dir != "" && !may[from][named(e.dir)]:
				out = append(out, problem{e.file.path, e.line, fmt.Sprintf("%s -> %s: %s imports the standard library and its named pure packages only", r, e.path, from)})
			case e.dir == "" && (e.path == "C" || !isStd(e.path)):
				out = append(out, problem{e.file.path, e.line, fmt.Sprintf("%s -> %s: %s imports the standard library only", r, e.path, from)})
			}
		})
	}
	return out
}

func TestImportPolicy(t *testing.T)        { report(t, checkImports(repository(t))) }
func TestForbiddenImports(t *testing.T)    { report(t, checkForbidden(repository(t))) }
func TestStandardLibraryOnly(t *testing.T) { report(t, checkStdOnly(repository(t))) }
func TestPolicyKeepsForbidden(t *testing.T) {
	may := reach()
	for _, f := range forbidden {
		isKnown := may[f.to] != nil || strings.HasPrefix(f.to, `"`)
		if may[f.from] == nil || !isKnown {
			t.Errorf("forbidden pair %s -> %s names a package that the policy does not know", f.from, f.to)
		}
		if may[f.from][f.to] {
			t.Errorf("the policy lets %s import %s, which is forbidden: %s", f.from, f.to, f.why)
		}
	}
	seen := map[string]bool{}
	for _, p := range policy {
		if seen[p.name] || seen[p.dir] || path.Clean(p.dir) != p.dir {
			t.Errorf("policy: %s or %s occurs twice or is not a clean path", p.name, p.dir)
		}
		seen[p.name], seen[p.dir] = true, true
	}
}

// Each forbidden pair is found behind another package.
func TestEachBanObjects(t *testing.T) {
	dirs := map[string]string{}
	for _, p := range policy {
		dirs[p.name] = strings.Replace(p.dir, "*", "any", 1)
	}
	for _, ban := range forbidden {
		target, err := strconv.Unquote(ban.to)
		if err != nil {
			target = "evensong/" + dirs[ban.to]
		}
		want := ban.from + " must not reach " + ban.to
		source := made(dirs[ban.from]+"/a.go", goFile("a", "evensong/between"), "between/a.go", goFile("b", target))
		object(t, checkForbidden, []row{{want, source, []string{want}}})
	}
}

func goFile(pkg string, imports ...string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "// SPDX-License-Identifier: Apache-2.0\n\n// Package %s is made up.\npackage %s\n\n", pkg, pkg)
	for _, i := range imports {
		fmt.Fprintf(&b, "import _ %q\n", i)
	}
	return b.String()
}

func TestImportPolicyObjects(t *testing.T) {
	object(t, checkImports, []row{
		{"allowed", made("internal/proto/evs/a.go", goFile("evs", "evensong/internal/proto/seq", "fmt")), nil},
		{"transitive", made("internal/proto/node/a.go", goFile("node", "evensong/internal/proto/seq")), nil},
		{"upwards", made("internal/proto/seq/a.go", goFile("seq", "evensong/internal/proto/evs")), []string{"seq may not import"}},
		{"sideways", made("internal/proto/groups/a.go", goFile("groups", "evensong/internal/proto/order")), []string{"groups may not import"}},
		{"tests are free", made("client/a_test.go", goFile("client", "evensong/internal/server/host")), nil},
		{"other system", made("internal/server/host/a_windows.go", "//go:build windows\n\n"+goFile("host", "evensong/internal/sim")), []string{"host may not import"}},
		{"below a listed one", made("internal/sim/net/a.go", goFile("net", "evensong/internal/sim", "evensong/internal/server/host")), []string{"sim may not import evensong/internal/server/host"}},
		{"unknown package", made("util/a.go", goFile("util")), []string{"no line in the import policy"}},
		{"unknown import", made("cmd/evensong/a.go", goFile("main", "evensong/util")), []string{"cmd may not import evensong/util"}},
		{"nested module", made("bench/other/go.mod", "module x", "bench/other/a.go", goFile("main", "evensong/util")), nil},
		{"module of the workspace", made(
			"go.work", "use ./cmd/evensong", "cmd/evensong/go.mod", "module x",
			"cmd/evensong/a.go", goFile("main", "evensong/util")), []string{"cmd may not import"}},
		{"program", made("cmd/evensong/a.go", goFile("main", "evensong/internal/cli", "evensong/internal/sim", "evensong/client")), nil},
		{"nothing but public", made("examples/a/a.go", goFile("main", "evensong/client", "evensong/internal/sim")), []string{"an example imports what its reader cannot: evensong/internal/sim"}},
	})
	object(t, checkForbidden, []row{
		{"direct", made("client/a.go", goFile("client", "evensong/internal/server/host"), "internal/server/host/a.go", goFile("host")), []string{"client must not reach host"}},
		{"two steps", made(
			"internal/server/host/a.go", goFile("host", "evensong/internal/admin/api"),
			"internal/admin/api/a.go", goFile("api", "evensong/internal/sim/deep")), []string{"internal/server/host -> internal/admin/api -> internal/sim/deep"}},
		{"none", made("internal/proto/ring/a.go", goFile("ring", "evensong/internal/proto/packet")), nil},
	})
	object(t, checkStdOnly, []row{
		{"module", made("client/a.go", goFile("client", "net", "golang.org/x/net/ipv4")), []string{"client imports the standard library only"}},
		{"module below", made(
			"vsync/a.go", goFile("vsync", "evensong/internal/proto/flush"),
			"internal/proto/flush/a.go", goFile("flush", "example.com/x")), []string{"vsync -> internal/proto/flush -> example.com/x"}},
		{"cgo", made("replicated/a.go", goFile("replicated", "C")), []string{"-> C"}},
		{"of ours, not named", made("client/a.go", goFile("client", "evensong/internal/admin")), []string{"named pure packages only"}},
		{"fine", made("client/a.go", goFile("client", "net", "evensong/internal/proto/frame")), nil},
		{"daemon may", made("daemon/a.go", goFile("daemon", "golang.org/x/net/ipv4")), nil},
	})
}
