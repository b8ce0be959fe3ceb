// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A target is a test that takes its seeds from package testseed.
type target struct {
	dir, test string
	spent     time.Duration // the CPU time of its batches that have ended
	seeds     uint64        // the seeds of its batches that have passed
	failures  int           // its batches that have failed
	running   int           // its batches that have not ended
}

func (t *target) String() string { return t.dir + " " + t.test }

// targetsOf returns the tests of a row of the table.
func targetsOf(r row, table []row) ([]*target, error) {
	var all []*target
	for _, dir := range r.dirs {
		tests := r.tests
		if tests == nil {
			seeded, err := seededTests(dir)
			if err != nil {
				return nil, err
			}
			tests = slices.DeleteFunc(seeded, func(test string) bool { return isNamed(table, dir, test) })
		}
		for _, test := range tests {
			all = append(all, &target{dir: dir, test: test})
		}
	}
	return all, nil
}

// isNamed reports whether the table names a test, or one of its subtests.
func isNamed(table []row, dir, test string) bool {
	matches := func(name string) bool { return strings.HasPrefix(name+"/", test+"/") }
	return slices.ContainsFunc(table, func(r row) bool {
		return slices.Contains(r.dirs, dir) && slices.ContainsFunc(r.tests, matches)
	})
}

// seededTests returns the tests of a package that ask testseed for seeds, directly or through other functions.
func seededTests(dir string) ([]string, error) {
	callers, err := callersIn(dir)
	if err != nil {
		return nil, err
	}
	reached := []string{"testseed.Of", "testseed.Each", "testseed.Range"}
	for i := 0; i < len(reached); i++ {
		for _, caller := range callers[reached[i]] {
			if !slices.Contains(reached, caller) {
				reached = append(reached, caller)
			}
		}
	}
	return slices.DeleteFunc(reached, func(name string) bool { return !strings.HasPrefix(name, "Test") }), nil
}

// callersIn maps the name of a function to its callers in the test files of a package.
func callersIn(dir string) (map[string][]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	callers := map[string][]string{}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, declaration := range file.Decls {
			function, isFunction := declaration.(*ast.FuncDecl)
			if !isFunction {
				continue
			}
			for node := range ast.Preorder(function) {
				call, isCall := node.(*ast.CallExpr)
				if isCall {
					callee := nameOf(call.Fun)
					callers[callee] = append(callers[callee], function.Name.Name)
				}
			}
		}
	}
	return callers, nil
}

// nameOf returns the name of a called function. Only the functions of testseed keep their qualifier, so a call of a
// method counts for all methods of that name.
func nameOf(function ast.Expr) string {
	name := types.ExprString(function)
	if strings.HasPrefix(name, "testseed.") {
		return name
	}
	return name[strings.LastIndex(name, ".")+1:]
}
