// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

const (
	replayFile = "internal/proto/data/replay.go" // has all differences between the old rules of the data
	oldLogFile = "internal/sim/raise.go"         // invents logs of old releases for the simulator
)

var (
	comparisons = []token.Token{token.EQL, token.NEQ, token.LSS, token.LEQ, token.GTR, token.GEQ}
	// namesRules matches an expression with a version of the rules, such as s.rules or uint64(m.DataRules()).
	namesRules = regexp.MustCompile(`([rR]ules(Of)?|ruleSet)(\(.*\))?\)?$`)
	// namesOldRules matches a version that all running data has reached. Zero stands for no data.
	namesOldRules = regexp.MustCompile(`^[1-6]$|NeedsRules`)
)

// checkRules finds comparisons with an old version of the rules. Comparisons with data.Rules or later ones are legal.
func checkRules(t *tree) (out []problem) {
	for _, p := range t.packages() {
		for _, f := range p.code {
			if f.syntax == nil || f.path == replayFile || f.path == oldLogFile {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				if asksForOldRules(n) {
					out = append(out, problem{f.path, t.line(n.Pos()), "only " + replayFile + " may ask for old rules"})
				}
				return true
			})
		}
	}
	return out
}

func asksForOldRules(n ast.Node) bool {
	matches := func(version, old ast.Expr) bool {
		return namesRules.MatchString(types.ExprString(version)) && namesOldRules.MatchString(types.ExprString(old))
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return slices.Contains(comparisons, n.Op) && (matches(n.X, n.Y) || matches(n.Y, n.X))
	case *ast.SwitchStmt:
		return n.Tag != nil && slices.ContainsFunc(n.Body.List, func(c ast.Stmt) bool {
			return slices.ContainsFunc(c.(*ast.CaseClause).List, func(old ast.Expr) bool { return matches(n.Tag, old) })
		})
	}
	return false
}

func TestOnlyReplayHasOldRules(t *testing.T) { report(t, checkRules(repository(t))) }

func TestRulesObjects(t *testing.T) {
	code := func(name, body string) *tree { return made(name, "package data\n\nfunc f() { "+body+" }\n") }
	const other = "internal/proto/data/a.go"
	want := []string{"old rules"}
	object(t, checkRules, []row{
		{"field", code(other, "_ = s.rules < 4"), want},
		{"reversed", code(other, "_ = 2 <= m.DataRules()"), want},
		{"method", code(other, "_ = s.Rules() >= 6"), want},
		{"need of an update", code(other, "_ = u.Verb.NeedsRules() > uint64(s.rules)"), want},
		{"switch", code(other, "switch s.rules { case 1: }"), want},
		{"replay", code(replayFile, "_ = s.rules < 4"), nil},
		{"no data", code(other, "_ = d.Rules == 0"), nil},
		{"newest rules", code(other, "_ = s.rules <= Rules"), nil},
		{"next rules", code(other, "_ = s.rules >= 7"), nil},
	})
}
