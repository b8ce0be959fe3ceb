// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"go/ast"
	"go/types"
	"regexp"
	"testing"
)

var (
	// embedderReads matches the files whose texts reach a program that embeds the daemon.
	embedderReads = regexp.MustCompile(`^(daemon|replicated)/|^internal/(proto/|backup/|machines/|admin/api/|` +
		`shared/dataclient/|server/(host|statedir|goruntime|listener)/|server/control/(await|bootstrap|voters))`)
	flagOrCommand = regexp.MustCompile("[ (\"`]--[a-z]|evensong [a-z]+|DataVoters")
	// fitsAll matches advice that needs no daemon, the headers of files, and advice that follows a command or a file.
	fitsAll = regexp.MustCompile(`evensong (help|data dropped( --dir)?)|--bcrypt-cost|` +
		`^"evensong (cluster|ring|daemon|identity|voters|data ")|` +
		`newer evensong command|malformed; use .*|^"evensong data voters add DAEMON"|running without it.*|` +
		`before a reload.*`)
)

// checkAdvice finds flags and commands that bypass package advice, and so have no wording for Go.
func checkAdvice(t *tree) (out []problem) {
	for _, p := range t.packages() {
		for _, f := range p.code {
			if f.syntax == nil || !embedderReads.MatchString(f.path) || p.dir == "internal/proto/advice" {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				text, isText := n.(*ast.BasicLit)
				if isText && flagOrCommand.MatchString(fitsAll.ReplaceAllString(text.Value, "")) {
					out = append(out, problem{f.path, t.line(n.Pos()), "use a phrase of package advice in " + text.Value})
				}
				call, isCall := n.(*ast.CallExpr)
				return !isCall || types.ExprString(call.Fun) != "advice.Command"
			})
		}
	}
	return out
}

func TestAdviceHasPhrases(t *testing.T) { report(t, checkAdvice(repository(t))) }

func TestAdviceObjects(t *testing.T) {
	with := func(value string) *tree { return made("internal/backup/a.go", "package backup\n\nvar x = "+value+"\n") }
	object(t, checkAdvice, []row{
		{"flag", with(`"add --keep"`), []string{"use a phrase"}},
		{"command", with(`"run evensong status"`), []string{"use a phrase"}},
		{"phrase", with(`advice.Command("evensong explain")`), nil},
	})
}
