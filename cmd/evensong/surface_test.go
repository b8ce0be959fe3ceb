// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/printer"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"evensong/internal/testing/testtext"
)

// surface lists everything that programs, scripts and files can depend on, a line each. It reads the source at root and
// the commands of this program. TestReleasedSurface also compiles this file with the source of the release, so it uses
// only what both have.
func surface(t *testing.T, root string) []string {
	var out []string
	add := func(format string, a ...any) { out = append(out, fmt.Sprintf(format, a...)) }
	processors := runtime.GOMAXPROCS(2) // as in the lists of the releases, because it is the default of sim --jobs
	listCommands(newRootCommand(), add)
	runtime.GOMAXPROCS(processors)
	listPackages(t, root, add)
	listSource(t, root, add)
	slices.Sort(out)
	return slices.Compact(out)
}

// listCommands lists a command and those below it, with their flags and defaults.
func listCommands(c *cobra.Command, add func(string, ...any)) {
	for _, name := range append([]string{c.Name()}, c.Aliases...) {
		add("command %s", strings.TrimSpace(strings.TrimSuffix(c.CommandPath(), c.Name())+name))
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value := strings.Trim(f.DefValue, "[]") // equal for flags with one and with several values
		add("flag %s --%s default %q alone %q", c.CommandPath(), f.Name, value, f.NoOptDefVal)
		if f.Shorthand != "" {
			add("flag %s -%s is --%s", c.CommandPath(), f.Shorthand, f.Name)
		}
	})
	for _, sub := range c.Commands() {
		listCommands(sub, add)
	}
}

// listPackages lists the exported names of the public packages.
func listPackages(t *testing.T, root string, add func(string, ...any)) {
	public := []string{"client", "vsync", "daemon"}
	cmd := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", "./client", "./vsync", "./daemon")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	list, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	imp := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, name := range public {
		pkg, err := imp.Import("evensong/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range pkg.Scope().Names() {
			if o := pkg.Scope().Lookup(id); o.Exported() {
				listObject(name+"."+id, o, add)
			}
		}
	}
}

func listObject(name string, o types.Object, add func(string, ...any)) {
	short := func(p *types.Package) string {
		if p.Name() == "frame" { // client.Code is a type of frame in the release; programs can only call it client.Code
			return "client"
		}
		return p.Name()
	}
	switch o := o.(type) {
	case *types.Const:
		add("go %s %s = %s", name, types.TypeString(o.Type(), short), o.Val().ExactString())
	case *types.TypeName:
		typ := types.Unalias(o.Type())
		listFields(name, typ.Underlying(), short, add)
		for m := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
			if m.Obj().Exported() {
				add("go %s.%s%s", name, m.Obj().Name(), signature(m.Type().(*types.Signature), short))
			}
		}
	case *types.Func:
		add("go %s%s", name, signature(o.Type().(*types.Signature), short))
	default:
		add("go %s %s", name, types.TypeString(o.Type(), short))
	}
}

// listFields lists the form of a type. A struct may get further fields, an interface no further methods.
func listFields(name string, typ types.Type, short types.Qualifier, add func(string, ...any)) {
	s, ok := typ.(*types.Struct)
	if !ok {
		add("go %s is %s", name, types.TypeString(typ, short))
		return
	}
	add("go %s is struct", name)
	for f := range s.Fields() {
		if f.Exported() {
			add("go %s.%s %s", name, f.Name(), types.TypeString(f.Type(), short))
		}
	}
}

// signature is the type of a function without the names of its parameters, which callers do not see.
func signature(s *types.Signature, short types.Qualifier) string {
	list := func(vars *types.Tuple) string {
		var out []string
		for v := range vars.Variables() {
			out = append(out, types.TypeString(v.Type(), short))
		}
		if s.Variadic() && vars == s.Params() {
			out[len(out)-1] = "..." + strings.TrimPrefix(out[len(out)-1], "[]")
		}
		return "(" + strings.Join(out, ", ") + ")"
	}
	return list(s.Params()) + " " + list(s.Results())
}

// Tables of the source that no exported function shows.
var surfaceTables = []struct{ file, rx, kind string }{
	{"internal/server/config/directives.go", `(?m)^\t\w+Keyword += "(\w+)"`, "directive"},
	{"internal/server/config/rules.go", `(?m)^\t\w+Keyword += "(\w+)"`, "directive"},
	{"internal/admin/metrics.go", `(?m)^\t\{"(evensong_\w+)", ".*?", (\w+), "(\w*)"`, "metric"},
	{"internal/admin/handler.go", `"(/(?:v1|debug)/[^"]*|/metrics|/livez|/readyz)"`, "route"},
	{"internal/admin/api/errors.go", `(?m)^\tCode\w+ += "([\w-]+)"`, "error code"},
	{"internal/server/logging/types.go", `(?m)^\t\w+ += "([A-Z_]+)"`, "log event"},
	{"internal/cli/cli.go", `(?m)^\t(Exit\w+) += (\d+)`, "exit status"},
}

// directiveForms has the release's descriptions of values, by the function that reads them.
var directiveForms = map[string]string{
	"boolean": "kindBool", "ringVariant": "kindBool", "number": "kindNumber", "messageLimit": "kindNumber",
	"duration": "", "word": "kindWord", "ignored": "kindWord", "logLevel": "kindWord", "choice": "kindWord",
	"path": "kindText", "identity": "kindText", "permissions": "kindText", "methods": "kindText", "rulesFile": "kindText",
	"timeStamp": "kindText", "eventFlags": "kindSet", "field": "kindFlag", "preciseTimeStamp": "kindFlag",
	"joined": "kindBool",
}

// listDirectives lists the directives of the table of settings.
func listDirectives(t *testing.T, root string, add func(string, ...any)) {
	b := testtext.ReadFile(t, filepath.Join(root, "internal/server/config/settings.go"))
	rx := regexp.MustCompile(`(?s)\n\t\{"[^"]*", "(\w*)",.*?` +
		`(?: nil\}|func\(c \*Config\) field \{(?:\s+show := [^\n]*)?\s+return (\w+)([^\n]*))`)
	for _, row := range rx.FindAllStringSubmatch(string(b), -1) {
		form := directiveForms[row[2]]
		if strings.Contains(row[3], `"auto", "on", "off"`) {
			form = "kindTri"
		}
		if row[1] != "" && row[2] != "" {
			add("%s", strings.TrimSpace("directive "+row[1]+" "+form))
		}
	}
}

// listSource lists names that the source has as text: those above, fields of JSON, keys of log lines and variables.
func listSource(t *testing.T, root string, add func(string, ...any)) {
	listDirectives(t, root, add)
	for _, table := range surfaceTables {
		b := testtext.ReadFile(t, filepath.Join(root, table.file))
		rows := regexp.MustCompile(table.rx).FindAllSubmatch(b, -1)
		if rows == nil {
			t.Errorf("%s: nothing fits %s", table.file, table.rx)
		}
		for _, row := range rows {
			if table.kind == "exit status" {
				row[1] = bytes.Replace(row[1], []byte("Exit"), []byte("exit"), 1) // the name in the releases
			}
			add("%s %s", table.kind, bytes.TrimSpace(bytes.Join(row[1:], []byte(" "))))
		}
	}
	for _, dir := range []string{"cmd", "daemon", "internal"} {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			fset := token.NewFileSet()
			f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			rel, _ := filepath.Rel(root, filepath.Dir(path))
			if strings.HasPrefix(filepath.ToSlash(rel), "internal/testing/") { // only tests use these packages
				return nil
			}
			ast.Inspect(f, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.TypeSpec:
					if s, ok := n.Type.(*ast.StructType); ok {
						listJSON(fset, "json "+filepath.ToSlash(rel)+"."+n.Name.Name, s, add)
					}
				case *ast.ValueSpec:
					if n.Names[0].Name == "ListedKey" { // a key that two packages share
						add("log key %s", strings.Trim(n.Values[0].(*ast.BasicLit).Value, `"`))
					}
				case *ast.BasicLit:
					if v := regexp.MustCompile(`^"(EVENSONG_[A-Z_]+)"$`).FindStringSubmatch(n.Value); v != nil {
						add("variable %s", v[1])
					}
				default:
					for _, key := range lineKeys(n) {
						add("log key %s", key)
					}
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// listJSON lists the fields of a struct that have a name in JSON.
func listJSON(fset *token.FileSet, name string, s *ast.StructType, add func(string, ...any)) {
	for _, f := range s.Fields.List {
		if f.Tag == nil {
			continue
		}
		tag, _ := strconv.Unquote(f.Tag.Value)
		_, tag, ok := strings.Cut(tag, `json:"`)
		tag, _, _ = strings.Cut(tag, `"`)
		if key, _, _ := strings.Cut(tag, ","); ok && key != "-" {
			if inner, ok := f.Type.(*ast.StructType); ok {
				listJSON(fset, name+"."+key, inner, add)
				continue
			}
			var typ bytes.Buffer
			printer.Fprint(&typ, fset, f.Type)
			add("%s %s %s", name, tag, typ.String())
		}
	}
}

// lineKeys returns the keys that an expression adds to a log line.
func lineKeys(n ast.Node) (keys []string) {
	literal := func(e ast.Expr) {
		if l, ok := e.(*ast.BasicLit); ok && l.Kind == token.STRING {
			key, _ := strconv.Unquote(l.Value)
			keys = append(keys, key)
		}
	}
	switch n := n.(type) {
	case *ast.CompositeLit: // evs.Attr
		if len(n.Elts) == 2 {
			k, isKey := n.Elts[0].(*ast.KeyValueExpr)
			v, isValue := n.Elts[1].(*ast.KeyValueExpr)
			if isKey && isValue && fmt.Sprint(k.Key, v.Key) == "Key Value" {
				literal(k.Value)
			}
		}
	case *ast.CallExpr:
		f, ok := n.Fun.(*ast.SelectorExpr)
		if !ok {
			break
		}
		switch x, _ := f.X.(*ast.Ident); {
		case x != nil && x.Name == "slog" && len(n.Args) == 2:
			literal(n.Args[0])
		case slices.Contains([]string{"Debug", "Info", "Warn", "Error"}, f.Sel.Name):
			for i := 1; i < len(n.Args); i += 2 {
				literal(n.Args[i])
			}
		}
	}
	return keys
}

// TestPrintSurface writes the surface of the source that it is compiled with to a file, for TestReleasedSurface.
func TestPrintSurface(t *testing.T) {
	file := os.Getenv("EVENSONG_SURFACE")
	if file == "" {
		t.Skip("set EVENSONG_SURFACE to a file")
	}
	testtext.WriteFile(t, file, strings.Join(surface(t, "../.."), "\n")+"\n")
}
