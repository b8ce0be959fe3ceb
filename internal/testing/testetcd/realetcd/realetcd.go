// SPDX-License-Identifier: Apache-2.0

// Package realetcd runs a real etcd in the test's process, and moves data to and from it with etcd's own tools.
package realetcd

import (
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testport"
)

// Options describe an etcd.
type Options struct {
	Snapshot string            // "etcdutl snapshot restore" makes its data of this file; empty: it has none
	TLS      transport.TLSInfo // of its port for clients
}

// An Etcd is a cluster of one member.
type Etcd struct {
	URL  string
	DB   string // path of member/snap/db
	Stop func() // the end of the test calls it, too
}

// Start returns once the etcd is ready.
func Start(t *testing.T, o Options) *Etcd {
	t.Helper()
	at := func(scheme string) []url.URL { return []url.URL{{Scheme: scheme, Host: testport.Addr(t).String()}} }
	c := embed.NewConfig()
	c.Dir = t.TempDir()
	c.UnsafeNoFsync = true
	c.BcryptCost = uint(bcrypt.MinCost)
	c.TickMs = 10 // for a quick first election
	c.ElectionMs = 100
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	c.ClientTLSInfo = o.TLS
	c.ListenClientUrls = at("http")
	if !o.TLS.Empty() {
		c.ListenClientUrls[0].Scheme = "https"
	}
	c.ListenPeerUrls = at("http")
	c.AdvertiseClientUrls = c.ListenClientUrls
	c.AdvertisePeerUrls = c.ListenPeerUrls
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	if o.Snapshot != "" {
		outside.Check(t, snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
			SnapshotPath: o.Snapshot, Name: c.Name, OutputDataDir: c.Dir,
			PeerURLs:       []string{c.ListenPeerUrls[0].String()},
			InitialCluster: c.InitialCluster, InitialClusterToken: c.InitialClusterToken,
		}))
	}
	e, err := embed.StartEtcd(c)
	outside.Check(t, err)
	stop := sync.OnceFunc(e.Close)
	t.Cleanup(stop)
	<-e.Server.ReadyNotify()
	return &Etcd{URL: c.ListenClientUrls[0].String(), DB: filepath.Join(c.Dir, "member", "snap", "db"), Stop: stop}
}

// Dial returns a client that ends with the test.
func Dial(t *testing.T, config clientv3.Config) *clientv3.Client {
	t.Helper()
	config.Logger = zap.NewNop()
	c, err := clientv3.New(config)
	outside.Check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// Save does the work of "etcdctl snapshot save" and "etcdutl snapshot status". It returns the file and its status.
func Save(t *testing.T, config clientv3.Config) (string, snapshot.Status) {
	t.Helper()
	config.Logger = zap.NewNop()
	path := filepath.Join(t.TempDir(), "snapshot.db")
	tool := snapshot.NewV3(zap.NewNop())
	_, err := tool.Save(t.Context(), config, path)
	outside.Check(t, err)
	status, err := tool.Status(path)
	outside.Check(t, err)
	return path, status
}

// Content returns a line for each key, lease, user and role that root sees.
func Content(t *testing.T, c *clientv3.Client) []string {
	t.Helper()
	ctx := t.Context()
	lines := []string{fmt.Sprint("authentication ", must(c.AuthStatus(ctx)).Enabled)}
	for _, kv := range must(c.Get(ctx, "", clientv3.WithPrefix())).Kvs {
		lines = append(lines, fmt.Sprintf("key %q %d %d %d %x %q",
			kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, kv.Value))
	}
	for _, l := range must(c.Leases(ctx)).Leases {
		info := must(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))
		slices.SortFunc(info.Keys, slices.Compare)
		lines = append(lines, fmt.Sprintf("lease %x %d %q", l.ID, info.GrantedTTL, info.Keys))
	}
	for _, name := range must(c.UserList(ctx)).Users {
		lines = append(lines, fmt.Sprintf("user %q %q", name, must(c.UserGet(ctx, name)).Roles))
	}
	for _, name := range must(c.RoleList(ctx)).Roles {
		lines = append(lines, fmt.Sprintf("role %q", name))
		for _, p := range must(c.RoleGet(ctx, name)).Perm {
			lines = append(lines, fmt.Sprintf("role %q %v %q %q", name, p.PermType, p.Key, p.RangeEnd))
		}
	}
	slices.SortFunc(lines, cmp.Compare)
	return lines
}

// Compare ends the test unless two results of Content are equal.
func Compare(t *testing.T, what string, got, want []string) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s has\n%.300s\nwant\n%.300s", what, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%s has %d lines, want %d", what, len(got), len(want))
	}
}

// Password is the password of the users that Close adds.
const Password = "a password of more than eight characters"

// Close turns authentication on. Beside root, it adds a user with a password and one without. Both may read and change
// the keys with a prefix, read "read", and change "write".
func Close(t *testing.T, c *clientv3.Client, user, certified, prefix string) {
	t.Helper()
	ctx := t.Context()
	must(c.RoleAdd(ctx, "app"))
	must(c.RoleGrantPermission(ctx, "app", prefix, clientv3.GetPrefixRangeEnd(prefix),
		clientv3.PermissionType(clientv3.PermReadWrite)))
	must(c.RoleGrantPermission(ctx, "app", "read", "", clientv3.PermissionType(clientv3.PermRead)))
	must(c.RoleGrantPermission(ctx, "app", "write", "", clientv3.PermissionType(clientv3.PermWrite)))
	must(c.UserAdd(ctx, "root", Password))
	must(c.UserAdd(ctx, user, Password))
	must(c.UserAddWithOptions(ctx, certified, "", &clientv3.UserAddOptions{NoPassword: true}))
	must(c.UserGrantRole(ctx, "root", "root"))
	must(c.UserGrantRole(ctx, user, "app"))
	must(c.UserGrantRole(ctx, certified, "app"))
	must(c.AuthEnable(ctx))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
