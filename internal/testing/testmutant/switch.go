// SPDX-License-Identifier: Apache-2.0

package testmutant

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// build compiles the tests of the package in the working directory with an overlay.
func build(t *testing.T, overlay string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "mutants.exe")
	out, err := exec.Command("go", "test", "-c", "-overlay", overlay, "-vet=off", "-ldflags=-s -w", "-o", program, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("the mutants do not build: %v\n%s", err, out)
	}
	return program
}

// writeOverlay returns a file for the flag -overlay of the go command. It puts all mutants behind their switches.
func writeOverlay(t *testing.T, all []*Mutant) string {
	t.Helper()
	files, err := switches(all)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	replace := map[string]string{}
	for file, text := range files {
		abs, err := filepath.Abs(filepath.FromSlash(file))
		if err != nil {
			t.Fatal(err)
		}
		replace[abs] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[abs], []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	table, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, table, 0o644); err != nil {
		t.Fatal(err)
	}
	return overlay
}

// switches returns the text of each file that a mutant changes, and an additional file with the switches for each
// package of these files.
func switches(all []*Mutant) (map[string]string, error) {
	files := map[string]*source{}
	vars := "import \"os\"\n\n"
	for i, m := range all {
		vars += fmt.Sprintf("var mutant%d = os.Getenv(%q) == %q\n", i, planted, m.Name)
		changed := map[string]string{}
		for _, e := range m.edits {
			if files[e.file] == nil {
				b, err := os.ReadFile(filepath.FromSlash(e.file))
				if err != nil {
					return nil, fmt.Errorf("%s: %w", m.Name, err)
				}
				if files[e.file], err = parseSource(strings.ReplaceAll(string(b), "\r\n", "\n")); err != nil {
					return nil, fmt.Errorf("%s: %w", e.file, err)
				}
			}
			text := cmp.Or(changed[e.file], files[e.file].text)
			if n := strings.Count(text, e.old); n != 1 {
				return nil, fmt.Errorf("%s: %s has the text to be replaced %d times, want once; the mutant must follow the source",
					m.Name, e.file, n)
			}
			changed[e.file] = strings.Replace(text, e.old, e.new, 1)
		}
		for file, text := range changed {
			if err := files[file].add(i, m.Name, text); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", m.Name, file, err)
			}
		}
	}
	out := map[string]string{}
	for file, s := range files {
		out[file] = s.switched()
		out[path.Join(path.Dir(file), "mutants_switches.go")] = "package " + s.syntax.Name.Name + "\n\n" + vars
	}
	return out, nil
}

// source is a Go file to which mutants are added.
type source struct {
	text      string
	syntax    *ast.File
	functions map[string]*ast.FuncDecl
	insert    map[int]string // by position in the text
	more      string         // follows the text
}

func parseSource(text string) (*source, error) {
	f, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	s := &source{text: text, syntax: f, functions: map[string]*ast.FuncDecl{}, insert: map[int]string{}}
	for _, d := range f.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			name := f.Name.Name
			if f.Recv != nil {
				name = s.cut(f.Recv.List[0].Type) + "." + name
			}
			s.functions[name] = f
		}
	}
	return s, nil
}

// offset returns the place in the text. The file is the only one of its set, which counts from 1.
func offset(p token.Pos) int { return int(p) - 1 }

func (s *source) cut(n ast.Node) string { return s.text[offset(n.Pos()):offset(n.End())] }

// others returns all declarations that are not functions.
func (s *source) others() (out []string) {
	for _, d := range s.syntax.Decls {
		if _, ok := d.(*ast.FuncDecl); !ok {
			out = append(out, s.cut(d))
		}
	}
	return out
}

// add puts the functions that differ in a mutant's text beside the originals, which call them if the switch is on.
func (s *source) add(number int, name, text string) error {
	mutant, err := parseSource(text)
	if err != nil {
		return err
	}
	if !slices.Equal(s.others(), mutant.others()) {
		return errors.New("a mutant can only change functions")
	}
	for _, key := range slices.Sorted(maps.Keys(mutant.functions)) {
		f, old := mutant.functions[key], s.functions[key]
		whole := mutant.cut(f)
		suffix := ""
		if old != nil {
			if whole == s.cut(old) {
				continue
			}
			if mutant.cut(f.Type) != s.cut(old.Type) {
				return fmt.Errorf("a mutant cannot change the parameters of %s", key)
			}
			suffix = fmt.Sprintf("_mutant%d", number)
			call := s.call(old, suffix)
			if old.Type.Results != nil {
				call = "return " + call
			} else {
				call += "; return"
			}
			s.insert[offset(old.Body.Lbrace)+1] += fmt.Sprintf(" if mutant%d { %s };", number, call)
		}
		end := offset(f.Name.End()) - offset(f.Pos())
		s.more += fmt.Sprintf("\n//line %s.txt:1\n%s%s%s\n", name, whole[:end], suffix, whole[end:])
	}
	return nil
}

// call returns a call of another version of a function with the arguments of the original. It gives parameters a name
// that have none.
func (s *source) call(f *ast.FuncDecl, suffix string) string {
	names := func(fields *ast.FieldList) (all []string) {
		for _, field := range fields.List {
			if len(field.Names) == 0 {
				name := fmt.Sprintf("_%d", field.Pos())
				s.insert[offset(field.Pos())] = name + " "
				all = append(all, name)
			}
			for _, id := range field.Names {
				name := id.Name
				if name == "_" {
					name = fmt.Sprintf("_%d", id.Pos())
					s.insert[offset(id.End())] = name[1:]
				}
				all = append(all, name)
			}
		}
		return all
	}
	call := f.Name.Name + suffix
	if f.Recv != nil {
		call = names(f.Recv)[0] + "." + call
	}
	if f.Type.TypeParams != nil {
		call += "[" + strings.Join(names(f.Type.TypeParams), ", ") + "]"
	}
	call += "(" + strings.Join(names(f.Type.Params), ", ")
	if n := len(f.Type.Params.List); n > 0 {
		if _, ok := f.Type.Params.List[n-1].Type.(*ast.Ellipsis); ok {
			call += "..."
		}
	}
	return call + ")"
}

// switched returns the text with everything that was added.
func (s *source) switched() string {
	var b strings.Builder
	at := 0
	for _, next := range slices.Sorted(maps.Keys(s.insert)) {
		b.WriteString(s.text[at:next] + s.insert[next])
		at = next
	}
	return b.String() + s.text[at:] + s.more
}
