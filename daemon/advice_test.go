// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var (
	flagOrCommand = regexp.MustCompile(`(^|[ (])--[a-z-]+|evensong [a-z]+|DataVoters|for DAEMON`)
	// ownFlag matches a command with a flag of its own, which is no setting of the daemon.
	ownFlag = regexp.MustCompile(`(evensong (kv delete|lock|elect)) --[a-z]+`)
	// needsNoDaemon matches the advice that works without a running daemon.
	needsNoDaemon = regexp.MustCompile(`evensong (help|data dropped --dir|data export --all --dir)|--bcrypt-cost`)
)

// commandAdvice returns a flag or a command in a text that an embedder cannot use; empty: there is none.
func commandAdvice(text string) string {
	if strings.Contains(text, "Config.AdminSocket") {
		text = needsSocket.ReplaceAllString(ownFlag.ReplaceAllString(text, "$1"), "")
	}
	return flagOrCommand.FindString(needsNoDaemon.ReplaceAllString(text, ""))
}

// textOf returns a string literal, or a sum of strings with X for each operand that is no literal.
func textOf(e ast.Expr) (text string, isText bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return text, err == nil
	case *ast.BinaryExpr:
		left, isLeft := textOf(e.X)
		right, isRight := textOf(e.Y)
		return left + right, e.Op == token.ADD && (isLeft || isRight)
	}
	return "X", false
}

// No text that the methods can return keeps a flag, or a command that cannot find the daemon.
func TestAdviceFitsEmbedders(t *testing.T) {
	// Only commands reach the texts with these words.
	onlyCommands := regexp.MustCompile(`^evensong data ([0-9]*|voters X X)$|--space is empty|may not read all spaces|` +
		`omit --space to import|upgrade the daemon, or read its state`)
	a := (&Config{}).advice()
	for _, name := range strings.Fields(`admin/findings admin/api_data server/control/voters server/control/await
		server/host/lock_unix proto/replica/advice proto/replica/recover proto/replica/voters proto/node/data_status
		proto/node/data_operator proto/node/data_voters proto/node/reach proto/datajson/import backup/export
		backup/import backup/exact backup/file backup/machine backup/packed backup/revisions
		backup/users_import backup/store proto/data/room proto/data/rosters proto/dataserver/guard
		proto/dataserver/large proto/dataserver/sessions_terms proto/session/reason`) {
		file := must(parser.ParseFile(token.NewFileSet(), "../internal/"+name+".go", nil, 0))
		ast.Inspect(file, func(n ast.Node) bool {
			e, _ := n.(ast.Expr)
			text, isText := textOf(e)
			if isText && !onlyCommands.MatchString(text) && commandAdvice(a.reword(text)) != "" {
				t.Errorf("ERROR: %s: add a phrase to advice.go for: %s", name, a.reword(text))
			}
			return !isText
		})
	}
}

// Operators with commands keep the advice to run them, and a daemon of Load keeps the settings of its file.
func TestAdviceFollowsConfig(t *testing.T) {
	const text = "set DataVoters, or run evensong data recover, or evensong explain"
	for want, cfg := range map[string]Config{
		"set Config.Voters, or run Daemon.Recover, or evensong explain (commands need Config.AdminSocket)": {},

		"set Config.Voters, or run evensong data recover, or evensong explain": {AdminSocket: true},

		text: {file: &file{}},
	} {
		got := cfg.advice().reword(text)
		if got != want || cfg.advice().reword(got) != got {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
