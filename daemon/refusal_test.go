// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A refusal that advises a command without a method says how commands find the daemon.
func TestRefusalNamesAdminSocket(t *testing.T) {
	ctx := testwait.Context(t)
	d := lone(ctx, t, Config{})
	s := must(d.Open(ctx, "shop"))
	check(s.Lock(ctx, "l", func(context.Context, replicated.Token) error {
		_, err := must(d.Open(ctx, "shop")).DeleteAll(ctx)
		wantError(t, err, "end that program", "Config.AdminSocket")
		return nil
	}))
}

// A daemon with only a "deny" rule says that spaces need an "allow" rule.
func TestDenyRuleClosesSpaces(t *testing.T) {
	ctx := testwait.Context(t)
	s := must(lone(ctx, t, Config{AccessRules: "deny join group=secret"}).Open(ctx, ""))
	_, err := replicated.OpenMap[int](ctx, s, "m")
	wantError(t, err, "the access rules")
	_, err = s.Counter("n").Add(ctx, 1)
	wantError(t, err, `only "deny" rules`, `"allow change space=NAME from=NETWORK"`)
}

// A copy resumes as soon as a reload gives its right back, long before the space's next own attempt.
func TestCopyResumesAfterReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const both, onlyWriter = "allow read,change", "deny read user=reader\nallow read,change"
		cfg := Config{Name: "a", Voters: []string{"a"}, Bind: letterAddr('a'), MaxProcs: -1, AccessRules: both}
		ctx := context.Background()
		d := startOn(ctx, t, testrig.New(t), cfg, func(c *setup.Config) {
			c.Reread = func(context.Context) (config.Config, error) { return *must(cfg.resolved()), nil }
		})
		open := func(user string) *replicated.Map[int] {
			s := must(d.Open(ctx, "", replicated.WithClient(client.WithName(user))))
			return must(replicated.OpenMap[int](ctx, s, "m"))
		}
		reload := func(rules string) {
			cfg.AccessRules = rules
			must(d.host.Reload(ctx))
			time.Sleep(time.Second)
		}
		reader, writer := open("reader"), open("writer")
		check(writer.Put(ctx, "k", 1))

		reload(onlyWriter)
		check(writer.Put(ctx, "k", 2))
		time.Sleep(40 * time.Second) // the space tries again after 31.5 s and 63.5 s
		_, err := reader.Get(ctx, "k")
		old, _ := reader.Peek("k")
		if !errors.Is(err, client.ErrAuth) || !strings.Contains(err.Error(), "deny read") || old != 1 {
			t.Fatalf("SUSPENDED: the copy has %d, and the error %v", old, err)
		}

		reload(both)
		resumed, _ := reader.Peek("k")
		if resumed != 2 {
			t.Fatalf("RESUMED: the copy has %d", resumed)
		}
		check(writer.Put(ctx, "k", 3))
		got, err := reader.Get(ctx, "k")
		if got != 3 || err != nil {
			t.Errorf("RESUMED: the copy has %d after another update, and the error %v", got, err)
		}
	})
}
