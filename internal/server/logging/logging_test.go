// SPDX-License-Identifier: Apache-2.0

package logging

import (
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	gotypes "go/types"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/testing/testtext"
)

func opened(t *testing.T, cfg config.Log) (*Log, *bytes.Buffer) {
	t.Helper()
	var out bytes.Buffer
	l, err := Open(cfg, "tower", &out)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, &out
}

// lines logs one line of each sort and returns the texts that were written.
func lines(l *Log, out *bytes.Buffer) string {
	out.Reset()
	log := l.Logger()
	log.Debug("membership protocol changed state")
	log.Info("membership changed")
	log.Info("starting the daemon")
	log.Warn("client is reading too slowly")
	log.Info("client connected")
	log.Error("stable storage")
	var got []string
	for text, short := range map[string]string{"changed state": "state", "membership changed": "conf", "starting": "print", "slowly": "slow", "connected": "client", "stable": "error"} {
		if strings.Contains(out.String(), text) {
			got = append(got, short)
		}
	}
	slices.Sort(got)
	return strings.Join(got, " ")
}

// TestDurations: durations have their unit, also in JSON.
func TestDurations(t *testing.T) {
	l, out := opened(t, config.Log{})
	l.Logger().Warn("not scheduled", "for", 7971*time.Millisecond)
	if !strings.Contains(out.String(), `"for":"7.971s"`) {
		t.Error(out.String())
	}
}

// TestTextsStayText: names of clients reach a terminal through the log.
func TestTextsStayText(t *testing.T) {
	for _, cfg := range []config.Log{{}, {TimeStamp: true}} {
		l, out := opened(t, cfg)
		l.Logger().Warn("client is reading too slowly", "session", "#\u202eeve\u009b31m#a")
		if text := out.String(); !strings.Contains(text, "eve") || strings.ContainsAny(text, "\u202e\u009b") {
			t.Errorf("%q", text)
		}
	}
}

// TestNoSuchPlace: the error names the setting with the log's path.
func TestNoSuchPlace(t *testing.T) {
	if _, err := Open(config.Log{File: filepath.Join(t.TempDir(), "none", "log")}, "tower", io.Discard); err == nil || !strings.Contains(err.Error(), "(EventLogFile, --log-file)") {
		t.Errorf("%v", err)
	}
}

func TestSelection(t *testing.T) {
	for _, r := range []struct {
		cfg  config.Log
		want string
	}{
		{config.Log{}, "client conf error print slow"},
		{config.Log{Priority: "pDEBUG"}, "client conf error print slow state"},
		{config.Log{Priority: "WARNING"}, "error slow"},
		{config.Log{Priority: "FATAL"}, "error"},
		{config.Log{Flags: []string{}}, "error print"},
		{config.Log{Flags: []string{"MEMBERSHIP"}}, "conf error print"},
		{config.Log{Flags: []string{"MEMBERSHIP"}, Priority: "pDEBUG"}, "conf error print state"},
		{config.Log{Flags: []string{"SESSION", "FLOW_CONTROL"}}, "client error print slow"},
	} {
		l, out := opened(t, r.cfg)
		if got := lines(l, out); got != r.want {
			t.Errorf("%v: %s, want %s", r.cfg, got, r.want)
		}
	}
}

// TestStarting: until a daemon has started, it writes its warnings, with any selection of types.
func TestStarting(t *testing.T) {
	l, out := opened(t, config.Log{Flags: []string{"PRINT", "EXIT"}})
	l.Starting(true)
	if got := lines(l, out); got != "error print slow" {
		t.Errorf("while it starts: %s", got)
	}
	l.Starting(false)
	if got := lines(l, out); got != "error print" {
		t.Errorf("afterwards: %s", got)
	}
	l.Starting(true)
	l.Level().Set(slog.LevelError)
	if got := lines(l, out); got != "error" {
		t.Errorf("errors alone, while it starts: %s", got)
	}
}

func TestApplyAndLevel(t *testing.T) {
	l, out := opened(t, config.Log{Priority: "ERROR"})
	log := l.Logger().With("proc", "a").WithGroup("g")
	log.Info("membership changed")
	if out.Len() != 0 {
		t.Errorf("written: %s", out)
	}
	if err := l.Apply(config.Log{Priority: "INFO"}); err != nil {
		t.Fatal(err)
	}
	log.Info("membership changed", "ring", 7)
	if s := out.String(); !strings.Contains(s, `"proc":"a"`) || !strings.Contains(s, `"g":{"ring":7`) || !strings.Contains(s, `"event":"MEMBERSHIP"`) {
		t.Errorf("a logger made before Apply writes %s", s)
	}
	l.Level().Set(slog.LevelError)
	if got := lines(l, out); got != "error" {
		t.Errorf("with another level: %s", got)
	}
}

func TestStamps(t *testing.T) {
	at := time.Date(2026, 3, 4, 5, 6, 7, 89012345, time.UTC)
	for _, r := range []struct {
		format  string
		precise bool
		want    string
	}{
		{"", false, "03/04/26 05:06:07"},
		{"", true, "03/04/26 05:06:07.089012"},
		{"%Y-%m-%d %H:%M:%S", true, "2026-03-04 05:06:07.089012"},
		{"%s", true, "1772600767.089012"},
		{"%H:%M", true, "05:06 1772600767.089012"},
		{"%a %b", false, "Wed Mar"},
		{"[%a %b]", false, "Wed Mar"},
		{"[%H:%M:%S]", true, "05:06:07.089012"},
		{"[%d] [%H:%M]", false, "04] [05:06"},
		{"[%d] %H:%M", false, "[04] 05:06"},
		{"[]", false, "03/04/26 05:06:07"},
	} {
		if got := stamp(at, r.format, r.precise); got != r.want {
			t.Errorf("%q, precise %v: %q, want %q", r.format, r.precise, got, r.want)
		}
	}
	for _, format := range []string{"%Y", "[%Y]"} {
		l, out := opened(t, config.Log{TimeStamp: true, TimeFormat: format})
		l.Logger().Info("ready", "clients", 3)
		year := strconv.Itoa(time.Now().Year())
		if got, want := out.String(), "["+year+"] level=INFO msg=ready clients=3 event=PRINT\n"; got != want {
			t.Errorf("%s: got %q, want %q", format, got, want)
		}
	}
}

// TestDiscard: if a configuration is discarded, its log file is closed again.
func TestDiscard(t *testing.T) {
	l, out := opened(t, config.Log{})
	apply, discard, err := l.Prepare(config.Log{File: filepath.Join(t.TempDir(), "new.log")})
	if err != nil {
		t.Fatal(err)
	}
	discard()
	apply() // a mistake, to see which file it has
	l.Logger().Info("ready")
	if err := l.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("the file was open: %v", err)
	}
	if out.Len() != 0 {
		t.Errorf("standard error got %q", out)
	}
	// Without a file there is nothing to close.
	if _, discard, err = l.Prepare(config.Log{}); err != nil {
		t.Fatal(err)
	}
	discard()
}

// A file is appended to, has the host's name in its own, and can be moved away.
func TestFile(t *testing.T) {
	dir := t.TempDir()
	path, moved := filepath.Join(dir, "tower.log"), filepath.Join(dir, "old.log")
	if err := os.WriteFile(path, []byte("before\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		return string(b)
	}
	l, out := opened(t, config.Log{File: filepath.Join(dir, "%h.log")})
	log := l.Logger()
	log.Info("one")
	if s := read(path); !strings.HasPrefix(s, "before\n") || !strings.Contains(s, `"msg":"one"`) {
		t.Errorf("the file has %q", s)
	}
	if err := os.Rename(path, moved); err != nil {
		t.Skip("this system does not move open files: ", err)
	}
	log.Info("two")
	if err := l.Reopen(); err != nil {
		t.Fatal(err)
	}
	log.Info("three")
	if old, now := read(moved), read(path); !strings.Contains(old, "two") || strings.Contains(old, "three") || !strings.Contains(now, "three") {
		t.Errorf("the old file has %q, the new one %q", old, now)
	}
	// A file that cannot be opened changes nothing.
	if err := l.Apply(config.Log{File: filepath.Join(dir, "nowhere", "x.log"), Priority: "ERROR"}); err == nil {
		t.Error("a file in no directory was opened")
	}
	log.Info("four")
	if !strings.Contains(read(path), "four") {
		t.Error("a refused Apply has changed something")
	}
	if err := l.Apply(config.Log{File: filepath.Join(dir, "new-%H.log")}); err != nil {
		t.Fatal(err)
	}
	log.Info("five")
	if !strings.Contains(read(filepath.Join(dir, "new-tower.log")), "five") {
		t.Error("the new file has nothing")
	}
	if out.Len() != 0 {
		t.Errorf("standard error got %q", out)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	log.Info("six")
	if !strings.Contains(out.String(), "six") {
		t.Error("a line behind Close is lost")
	}
}

// spoken returns the texts of log lines in the packages that write them: literals that are the text of a note, or the
// first text argument of a function that logs.
func spoken(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	texts := map[string]string{}
	logs := map[string]bool{"note": true, "slowNote": true, "put": true, "log": true, "trouble": true, "Debug": true, "Info": true, "Warn": true, "Error": true}
	add := func(e ast.Expr, where string) bool {
		sum, isSum := e.(*ast.BinaryExpr)
		if isSum && strings.Contains(gotypes.ExprString(sum.Y), "advice.") {
			e = sum.X // the beginning of a text decides its type
		}
		lit, ok := e.(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING {
			return false
		}
		s, err := strconv.Unquote(lit.Value)
		if err == nil && s != "" {
			texts[s] = where
		}
		return true
	}
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join("..", "..", "..", dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range files {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.CompositeLit:
					if of, ok := n.Type.(*ast.SelectorExpr); !ok || of.Sel.Name != "Note" {
						break
					}
					for _, e := range n.Elts {
						if kv, ok := e.(*ast.KeyValueExpr); ok {
							if k, ok := kv.Key.(*ast.Ident); ok && k.Name == "Text" {
								add(kv.Value, path)
							}
						}
					}
				case *ast.AssignStmt:
					if n.Tok == token.ADD_ASSIGN { // the end of a text, which has no type
						break
					}
					for i, l := range n.Lhs {
						if s, ok := l.(*ast.SelectorExpr); ok && s.Sel.Name == "Text" && i < len(n.Rhs) {
							add(n.Rhs[i], path)
						}
					}
				case *ast.CallExpr:
					name := ""
					switch f := n.Fun.(type) {
					case *ast.Ident:
						name = f.Name
					case *ast.SelectorExpr:
						name = f.Sel.Name
					}
					if logs[name] {
						for _, a := range n.Args {
							if add(a, path) {
								break
							}
						}
					}
				}
				return true
			})
		}
	}
	return texts
}

// loggingPackages have the texts of a daemon's log.
var loggingPackages = []string{
	"internal/proto/order", "internal/proto/node", "internal/server/host", "internal/server/listener",
	"internal/server/control", "internal/server/setup", "internal/admin", "cmd/evensong",
}

// The table has a type for every text that a daemon logs, so that an operator who selects types misses no line by
// accident.
func TestEveryTextHasAType(t *testing.T) {
	texts := spoken(t, loggingPackages...)
	if len(texts) < 30 {
		t.Fatalf("only %d texts found", len(texts))
	}
	for text, where := range texts {
		if Type(text) == Protocol {
			t.Errorf("%s: %q has no type in types.go", where, text)
		}
	}
}

func TestTypesAreThoseOfTheFile(t *testing.T) {
	for _, k := range kinds {
		if _, err := config.Parse("x", []byte("Spread_Segment unicast { a 10.0.0.1 }\nDebugFlags = { "+k.event+" }\n")); err != nil {
			t.Errorf("%s cannot be selected: %v", k.event, err)
		}
	}
}

// TestTypesAreDocumented: the table of the manual has all types and no other, and the daemon writes the lines that it
// names.
func TestTypesAreDocumented(t *testing.T) {
	_, section, _ := strings.Cut(string(testtext.ReadFile(t, "../../../docs/metrics.md")), "\n## Log\n")
	section, _, _ = strings.Cut(section, "\n## ")
	texts := spoken(t, loggingPackages...)
	types := map[string]bool{Protocol: true}
	for _, k := range kinds {
		types[k.event] = true
	}
	for _, row := range regexp.MustCompile("(?m)^\\| ([A-Z_]+) \\|.*\\| (?:`(.*)` )?\\|$").FindAllStringSubmatch(section, -1) {
		if !types[row[1]] {
			t.Errorf("docs/metrics.md has the type %s twice, or it does not exist", row[1])
		}
		delete(types, row[1])
		written := row[2] == ""
		for text := range texts {
			written = written || strings.HasPrefix(text, row[2]) && Type(text) == row[1]
		}
		if !written {
			t.Errorf("docs/metrics.md: no line of the type %s begins with %q", row[1], row[2])
		}
	}
	for name := range types {
		t.Errorf("docs/metrics.md lacks the type %s of the log", name)
	}
}
