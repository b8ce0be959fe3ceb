// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/server/config"
	"evensong/internal/testing/testtext"
)

// readFile returns a function that reads a configuration, and the files that it names. "; " ends a line.
func readFile(t *testing.T, text string) func() config.Config {
	t.Helper()
	path := t.TempDir() + "/conf"
	testtext.WriteFile(t, path, strings.ReplaceAll(text, "; ", "\n"))
	return func() config.Config {
		c, err := config.Read(path, nil, func(string) (string, bool) { return "", false }, os.Hostname)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
}

func parse(t testing.TB, text string) *config.Config {
	t.Helper()
	c, err := config.Parse("f", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

// A reload refuses an empty file of rules, unless the policy then keeps all clients out.
func TestEmptyRulesFile(t *testing.T) {
	t.Chdir(t.TempDir())
	for policy, keeps := range map[string]bool{"PERMIT": true, "DENY": false} {
		synctest.Test(t, func(t *testing.T) {
			read := readFile(t,
				"Spread_Segment unicast { a 10.0.0.1 }; AccessRulesFile = rules; AccessControlPolicy = "+policy)
			testtext.WriteFile(t, "rules", "allow read space=main\n")
			d := newSite(t).start("a", "10.0.0.1", read)
			reread := d.now.Rereader(nil, func(string) (string, bool) { return "", false }, os.Hostname)
			for _, empty := range []string{"", "# generated\n"} {
				testtext.WriteFile(t, "rules", empty)
				_, err := d.reload(t.Context(), func(context.Context) (config.Config, error) { return reread() })
				rules := d.parts.node.Session.Rules
				isRefused := err != nil && strings.Contains(err.Error(), "has no access rules")
				if rules.Empty() || (len(rules.List) == 1) != keeps || (err != nil) != keeps || isRefused != keeps {
					t.Fatalf("%s: the rules are %v: %v", policy, rules, err)
				}
			}
		})
	}
}
