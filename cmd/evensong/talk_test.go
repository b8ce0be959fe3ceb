// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testtext"
)

// TestGroupNames sends requests to two daemons, one of which does not answer.
func TestGroupNames(t *testing.T) {
	dir := testcluster.ShortDir(t)
	serveAdmin(t, filepath.Join(dir, "a-4803.admin"), func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/groups" {
			t.Errorf("asked for %s", r.URL.Path)
		}
		w.Header().Set("Content-Type", "application/json")
		w.Write([]byte(`{"total":2,"groups":[{"name":"news"},{"name":"chat"}]}`))
	})
	testtext.WriteFile(t, filepath.Join(dir, "b-4803.admin"), "")
	if got := groupNames(context.Background(), dir); !slices.Equal(got, []string{"chat", "news"}) {
		t.Errorf("%q", got)
	}
	if got := without([]string{"chat", "news"}, []string{"chat"}); !slices.Equal(got, []string{"news"}) {
		t.Errorf("%q", got)
	}
}

// TestNamesSelectProtocol: a name that only the Evensong protocol permits selects it. Mistakes do not.
func TestNamesSelectProtocol(t *testing.T) {
	for _, row := range []struct {
		user, group string
		native      bool
	}{
		{"alice", "chat", false},
		{"alice", "", false},
		{"", "a-group-with-more-than-31-characters", true},
		{"", "Küche", true},
		{"", "my group", false},
		{"", "#alice#db1", false},
		{"", "#alice-in-wonderland#db1", true},
		{"", "#!2kd9#db1", false},
		{"", "#x", false},
		{"", "a\x1b", false},
		{"alice-in-wonderland", "chat", true},
		{"a#b", "chat", false},
	} {
		o := cli.Options{Address: "db1:4803", Name: row.user}
		(&sessionFlags{o: &o}).fit(row.group)
		if cli.IsNative(o.Address) != row.native {
			t.Errorf("user %q, group %q: %s", row.user, row.group, o.Address)
		}
	}
}

// TestCompletionIsHarmless: a shell must not run parts of names that other programs have chosen.
func TestCompletionIsHarmless(t *testing.T) {
	names := []string{"chat", "$(reboot)", "`reboot`", "x;reboot", "x|sh", "x&", "x>y", "a\u202e", "b\x1b[2J", "Küche 2", "#a#b", "it's"}
	if got := harmless(names); !slices.Equal(got, []string{"chat", "Küche 2", "#a#b", "it's"}) {
		t.Errorf("%q", got)
	}
}

// TestToolCompletion: the requests of the shells' completion scripts that need no daemon.
func TestToolCompletion(t *testing.T) {
	for args, want := range map[string]string{
		"pub --service ":           "unreliable\nreliable\nfifo\ncausal\nagreed\nsafe\n:4",
		"sub -o ":                  "text\njson\nraw\n:4",
		"flood -o ":                "table\njson\n:4",
		"flood -s ":                ":4",
		"user -u ":                 ":4",
		"join chat ":               ":4",
		"bench ":                   "link\t",
		"bench membership --role ": "all\nload\nmeasure\n:4",
		"bench link recv --port ":  ":4",
	} {
		_, out, _ := evensong(append([]string{"__complete"}, strings.Split(args, " ")...)...)
		if !strings.HasPrefix(out, want) {
			t.Errorf("completion of %q: %q, want %q", args, out, want)
		}
	}
}
