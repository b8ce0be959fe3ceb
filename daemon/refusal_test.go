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
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// beginOlderData returns a state directory in which the member a has begun data of rules 3.
func beginOlderData(t *testing.T) string {
	dir := t.TempDir()
	cfg := host.Config{Name: "a", Transport: transport.Config{Bind: loopback}, StateDir: dir, DataOnDisk: true}
	var m *node.Machine
	h := must(host.Start(cfg, func(b host.Boot) (host.Machine, error) {
		inc, rnd, err := host.NewIdentity()
		check(err)
		n := node.Config{Me: evs.ProcID{Name: "a", Inc: inc}, DataVoters: []string{"a"}, DataDurable: true}
		n.Started = uint64(time.Now().UnixMicro())
		n.Membership.Features = evs.AllFeatures &^ evs.FeatureRules4
		b.Configure(&n)
		m, err = node.New(n, rnd, 0)
		return m, err
	}))
	defer h.Close()
	d := &Daemon{host: &setup.Daemon{Host: h}}
	s := openAsSocket(testwait.Context(t), d)
	defer s.Close()
	must(s.Counter("n").Add(testwait.Context(t), 1))
	return dir
}

// The refusal of a short lease advises a method, and that method helps.
func TestLeaseAdvisesUpgrade(t *testing.T) {
	ctx := testwait.Context(t)
	d := lone(ctx, t, Config{StateDir: beginOlderData(t)})
	_, err := d.Open(ctx, "", replicated.WithLease(time.Second))
	wantError(t, err, "data format version 4", "Daemon.UpgradeData")
	check(d.UpgradeData(ctx))
	must(d.Open(ctx, "", replicated.WithLease(time.Second)))
}

// So does the refusal of a large value, after which the program's updates continue.
func TestLargeValueAdvisesUpgrade(t *testing.T) {
	ctx := testwait.Context(t)
	d := lone(ctx, t, Config{StateDir: beginOlderData(t)})
	files := must(replicated.OpenMap[string](ctx, must(d.Open(ctx, "")), "files"))
	for _, size := range []int{1 << 20, 2 << 20} {
		wantError(t, files.Put(ctx, "k", strings.Repeat("x", size)), "data format version 6", "Daemon.UpgradeData")
	}
	check(d.UpgradeData(ctx))
	check(files.Put(ctx, "k", strings.Repeat("x", 2<<20)))
}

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
	n := must(lone(ctx, t, Config{AccessRules: "deny join group=secret"}).Open(ctx, "")).Counter("n")
	_, err := n.Add(ctx, 1)
	wantError(t, err, `only "deny" rules`, `"allow change space=NAME"`)
}

// A copy resumes as soon as a reload gives its right back, long before the space's next own attempt.
func TestCopyResumesAfterReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const both, onlyWriter = "allow read,change", "deny read user=reader\nallow read,change"
		cfg := Config{Name: "a", Voters: []string{"a"}, Bind: trioAddr("a"), MaxProcs: -1, AccessRules: both}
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
