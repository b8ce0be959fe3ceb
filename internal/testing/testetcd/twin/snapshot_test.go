// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testetcd/realetcd"
)

func loginAt(url, user string) clientv3.Config {
	return clientv3.Config{Endpoints: []string{url}, Username: user, Password: realetcd.Password}
}

// fillForTrip writes keys of each kind, with a history.
func fillForTrip(t *testing.T, c *clientv3.Client) {
	ctx := t.Context()
	lease, err := c.Grant(ctx, 600)
	outside.Check(t, err)
	_, err = c.Grant(ctx, 700)
	outside.Check(t, err)
	ops := []clientv3.Op{
		clientv3.OpPut("\x00\xff", ""),
		clientv3.OpPut("large", strings.Repeat("l", 1<<20)),
		clientv3.OpTxn(nil, []clientv3.Op{
			clientv3.OpPut("leased/1", "1", clientv3.WithLease(lease.ID)),
			clientv3.OpPut("leased/2", "2", clientv3.WithLease(lease.ID)),
		}, nil),
	}
	for i := range 300 {
		ops = append(ops, clientv3.OpPut(fmt.Sprint("/app/", i*7%200), strings.Repeat("v", i)))
	}
	for _, op := range append(ops, clientv3.OpDelete("/app/19", clientv3.WithPrefix())) {
		_, err := c.Do(ctx, op)
		outside.Check(t, err)
	}
}

// checkRights logs in with the password that the user has got at the first etcd.
func checkRights(t *testing.T, url string) {
	t.Helper()
	ann := realetcd.Dial(t, loginAt(url, "ann"))
	_, err := ann.Get(t.Context(), "/app/1")
	outside.Check(t, err)
	_, err = ann.Get(t.Context(), "large")
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("a read outside the prefix at %s: %v", url, err)
	}
}

func hashAt(t *testing.T, c *clientv3.Client) uint32 {
	t.Helper()
	a, err := c.HashKV(t.Context(), c.Endpoints()[0], 0)
	outside.Check(t, err)
	return a.Hash
}

// TestRoundTrip moves from etcd to a daemon in each way, and back by a snapshot.
func TestRoundTrip(t *testing.T) {
	first := realetcd.Start(t, realetcd.Options{})
	anyone := outside.Client(t, first.URL)
	fillForTrip(t, anyone)
	realetcd.Close(t, anyone, "ann", "cert", "/app/")
	root := realetcd.Dial(t, loginAt(first.URL, "root"))
	want := realetcd.Content(t, root)
	saved, status := realetcd.Save(t, loginAt(first.URL, "root"))
	_, err := root.Compact(t.Context(), status.Revision, clientv3.WithCompactPhysical())
	outside.Check(t, err)
	hash := hashAt(t, root)

	exported := filepath.Join(t.TempDir(), "export")
	options := cluster.Options{Daemons: 1, Flags: []string{"--data-durability", "memory"}}
	c := cluster.Start(t, options)
	outside.Run(t, c.Command("data", "export", "--etcd", first.URL, "--user", "root:"+realetcd.Password, "-f", exported))
	first.Stop()
	for i, args := range [][]string{{exported}, {"--exact", first.DB}, {saved}} {
		if i > 0 {
			c = cluster.Start(t, options)
		}
		outside.Run(t, c.Command(append([]string{"data", "import", "--server", c.Daemons[0].Addr}, args...)...))
		root = realetcd.Dial(t, loginAt(c.Daemons[0].URL, "root"))
		realetcd.Compare(t, fmt.Sprint("the import of ", args), realetcd.Content(t, root), want)
		checkRights(t, c.Daemons[0].URL)
		if hashAt(t, root) != hash {
			t.Errorf("the import of %s has another hash than etcd", args)
		}
	}
	// At first, no key has the revision of the store. Then the last revision deletes one.
	moveOut(t, root, 0)
	_, err = root.Delete(t.Context(), "large")
	outside.Check(t, err)
	moveOut(t, root, 1)
}

// moveOut starts an etcd from a snapshot of a daemon, whose last revision has so many events.
func moveOut(t *testing.T, root *clientv3.Client, events int) {
	ctx := t.Context()
	all, err := root.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithCountOnly())
	outside.Check(t, err)
	revision := all.Header.Revision
	saved, status := realetcd.Save(t, loginAt(root.Endpoints()[0], "root"))
	if status.Revision != revision || int64(status.TotalKey) != all.Count {
		t.Errorf("etcdutl shows %+v, want %d keys at revision %d", status, all.Count, revision)
	}
	last := realetcd.Start(t, realetcd.Options{Snapshot: saved})
	back := realetcd.Dial(t, loginAt(last.URL, "root"))
	realetcd.Compare(t, "the restored etcd", realetcd.Content(t, back), realetcd.Content(t, root))
	checkRights(t, last.URL)
	if hashAt(t, back) != hashAt(t, root) {
		t.Error("the restored etcd has another hash than the daemon")
	}
	_, err = back.Get(ctx, "/app/1", clientv3.WithRev(revision-1))
	if !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read before the snapshot: %v", err)
	}
	put, err := back.Put(ctx, "next", "")
	if err != nil || put.Header.Revision != revision+1 {
		t.Fatalf("the first put after revision %d: %v, %v", revision, put, err)
	}
	var seen []*clientv3.Event
	for a := range back.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision)) {
		seen = append(seen, a.Events...)
		if len(seen) > 0 && string(seen[len(seen)-1].Kv.Key) == "next" {
			break
		}
	}
	if len(seen) != events+1 {
		t.Errorf("a watch from the snapshot's revision has the events %v", seen)
	}
}
