// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/ast"
	"go/token"
)

const (
	maxTerms  = 4 // of a condition
	maxValues = 2 // of an assignment
)

// The advice for each dense form.
const (
	manyTerms  = "a condition has five or more terms: name its parts"
	noBrackets = "&& stands within || without brackets: add them, or name the part"
	manyValues = "an assignment has three or more values: write one assignment a line"
	hiddenInIf = "an if hides a call or an assignment: move it to its own line"
)

// A finding is a dense form. It is new if any of its places is in a new line.
type finding struct {
	advice string
	places []token.Pos
}

// denseForms returns the findings in a file.
func denseForms(file *ast.File) (found []finding) {
	add := func(advice string, places ...token.Pos) { found = append(found, finding{advice, places}) }
	counted := map[token.Pos]bool{} // operators of the conditions so far
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.BinaryExpr:
			all := operators(n)
			if len(all)+1 > maxTerms && !counted[n.OpPos] {
				add(manyTerms, append(all, n.End())...)
			}
			for _, place := range all {
				counted[place] = true
			}
			for _, side := range []ast.Expr{n.X, n.Y} {
				inner, isBinary := side.(*ast.BinaryExpr)
				if isBinary && n.Op == token.LOR && inner.Op == token.LAND {
					add(noBrackets, inner.OpPos, n.OpPos)
				}
			}
		case *ast.AssignStmt:
			if len(n.Rhs) > maxValues {
				add(manyValues, n.TokPos)
			}
		case *ast.ValueSpec:
			if len(n.Values) > maxValues {
				add(manyValues, n.Pos())
			}
		case *ast.IfStmt:
			if isHidden(n.Init) {
				add(hiddenInIf, n.Pos())
			}
		}
		return true
	})
	return found
}

// operators returns the places of && and || in a condition, also within brackets and after a negation.
func operators(condition ast.Expr) []token.Pos {
	switch e := ast.Unparen(condition).(type) {
	case *ast.UnaryExpr:
		return operators(e.X)
	case *ast.BinaryExpr:
		if e.Op == token.LAND || e.Op == token.LOR {
			return append(append(operators(e.X), e.OpPos), operators(e.Y)...)
		}
	}
	return nil
}

// isHidden reports whether the first statement of an if has an effect that a reader can miss. Go's idioms have none: a
// declaration with :=, and an assignment whose last variable is err.
func isHidden(first ast.Stmt) bool {
	assignment, isAssignment := first.(*ast.AssignStmt)
	if !isAssignment {
		return first != nil
	}
	last, isName := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	setsError := isName && last.Name == "err"
	return assignment.Tok != token.DEFINE && !setsError
}
