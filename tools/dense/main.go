// SPDX-License-Identifier: Apache-2.0

// Dense refuses four dense forms in the Go lines that are newer than this command, in all modules, for all systems, and
// in tests too. It skips testdata and generated files.
//
//	go run -C tools ./dense
//
// golangci-lint has no linter for these forms. Its ruleguard would add a requirement to each module that it checks.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	messages, err := check(".")
	if err != nil {
		fmt.Fprintln(os.Stderr, "dense:", err)
		os.Exit(2)
	}
	if len(messages) > 0 {
		fmt.Println(strings.Join(messages, "\n"))
		os.Exit(1)
	}
}

// check returns a message for each dense form in the new lines of the repository around dir.
func check(dir string) (messages []string, err error) {
	root, err := git(dir, "rev-parse", "--show-toplevel")
	if err != nil {
		return nil, err
	}
	base, err := baseCommit(root)
	if err != nil {
		return nil, err
	}
	spans, err := newLines(root, base)
	if err != nil {
		return nil, err
	}
	for _, path := range slices.Sorted(maps.Keys(spans)) {
		if strings.Contains("/"+path, "/testdata/") {
			continue
		}
		found, err := checkFile(root, path, spans[path])
		if err != nil {
			return nil, err
		}
		messages = append(messages, found...)
	}
	return messages, nil
}

// checkFile returns a message for each dense form in some lines of a file.
func checkFile(root, path string, spans []span) (messages []string, err error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, filepath.Join(root, path), nil, parser.ParseComments)
	if err != nil || ast.IsGenerated(file) {
		return nil, err
	}
	isNew := func(place token.Pos) bool {
		line := files.Position(place).Line
		return slices.ContainsFunc(spans, func(s span) bool { return s.first <= line && line < s.end })
	}
	for _, f := range denseForms(file) {
		i := slices.IndexFunc(f.places, isNew)
		if i >= 0 {
			messages = append(messages, fmt.Sprintf("%s:%d: %s", path, files.Position(f.places[i]).Line, f.advice))
		}
	}
	return slices.Compact(messages), nil
}
