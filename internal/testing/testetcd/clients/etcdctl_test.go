// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testwait"
)

// etcdctl calls that program with some endpoints.
type etcdctl struct {
	t         *testing.T
	endpoints string
}

func (e etcdctl) command(line string) *exec.Cmd {
	line = "--command-timeout=30s --dial-timeout=30s --endpoints=" + e.endpoints + " " + line
	cmd := exec.Command("etcdctl", strings.Fields(line)...)
	cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
	return cmd
}

func (e etcdctl) start(line string) *outside.Process { return outside.Start(e.t, e.command(line)) }

// expect runs a command that must succeed. It returns the last group of the pattern in the output.
func (e etcdctl) expect(line, input, pattern string) string {
	e.t.Helper()
	cmd := e.command(line)
	cmd.Stdin = strings.NewReader(input)
	out := outside.Run(e.t, cmd)
	m := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(out)
	if m == nil {
		e.t.Fatalf("%s prints %.500q, want %q", line, out, pattern)
	}
	return m[len(m)-1]
}

// refuse runs a command that must fail with a text.
func (e etcdctl) refuse(line, text string) {
	e.t.Helper()
	if p := e.start(line); p.Wait() == 0 || !strings.Contains(p.Output(), text) {
		e.t.Errorf("%s must fail with %q", line, text)
	}
}

func TestEtcdctl(t *testing.T) {
	c := start(t)
	etcd := outside.Client(t, c.URLs()...)
	awaitKeys := func(t *testing.T, prefix string, n int64) {
		testwait.Until(t, func() bool {
			r, err := etcd.Get(t.Context(), prefix, clientv3.WithPrefix())
			return err == nil && r.Count == n
		}, "wrong number of keys in ", prefix)
	}
	run := func(name string, f func(t *testing.T, e etcdctl)) {
		t.Run(name, func(t *testing.T) { f(t, etcdctl{t, strings.Join(c.URLs(), ",")}) })
	}
	run("keys", func(_ *testing.T, e etcdctl) {
		revision := e.expect("put k/a 1 -w fields", "", `"Revision" : (\d+)`)
		e.expect("put k/a 2 --prev-kv", "", "^OK\nk/a\n1\n$")
		e.expect("put k/b", strings.Repeat("x", 1_500_000), "^OK")
		e.expect("get k/ --prefix --keys-only --order DESCEND", "", "^k/b\n\nk/a\n\n$")
		e.expect("get k/a --rev "+revision, "", "^k/a\n1\n$")
		e.expect("get k/a --consistency s", "", "^k/a\n[12]\n$")
		e.expect("txn", "value(\"k/a\") = \"2\"\n\nput k/c yes\n\nput k/c no\n\n", "^SUCCESS")
		e.expect("txn", "mod(\"k/a\") = \"1\"\n\ndel k/c\n\nget k/c\n\n", "^FAILURE\n\nk/c\nyes\n")
		e.expect("del k/ --prefix", "", "^3\n$")
		e.expect("compaction "+e.expect("get k -w fields", "", `"Revision" : (\d+)`), "", "^compacted")
		e.refuse("get k/a --rev "+revision, "required revision has been compacted")
	})
	run("watch", func(_ *testing.T, e etcdctl) {
		w := e.start("watch w/ --prefix --prev-kv --rev " + e.expect("put w/a 1 -w fields", "", `"Revision" : (\d+)`))
		w.Await("PUT\nw/a\n1\n")
		e.expect("del w/a", "", "1")
		w.Await("DELETE\nw/a\n1\nw/a\n")
	})
	run("lease", func(t *testing.T, e etcdctl) {
		id := e.expect("lease grant 600", "", `lease (\S+) granted with TTL\(600s\)`)
		e.expect("put l/a 1 --lease "+id, "", "^OK")
		e.expect("lease keep-alive --once "+id, "", `keepalived with TTL\(600\)`)
		e.expect("lease timetolive --keys "+id, "", `remaining\((5\d\d|600)s\), attached keys\(\[l/a\]\)`)
		e.expect("lease list", "", "^found 1 leases\n"+id)
		e.expect("lease revoke "+id, "", "revoked")
		e.expect("get l/a", "", "^$")
		e.refuse("lease revoke "+id, "requested lease not found")
		e.expect("put l/b 1 --lease "+e.expect("lease grant 5", "", `lease (\S+)`), "", "^OK")
		awaitKeys(t, "l/", 0)
	})
	run("lock", func(t *testing.T, e etcdctl) {
		first := e.start("lock door")
		first.Await("door/")
		second := e.start("lock door echo entered")
		awaitKeys(t, "door/", 2)
		if second.Output() != "" {
			t.Error("two programs hold the lock")
		}
		first.Stop(syscall.SIGINT)
		second.Await("entered")
	})
	run("elect", func(t *testing.T, e etcdctl) {
		listener, first := e.start("elect --listen chair"), e.start("elect chair ann")
		listener.Await("ann")
		second := e.start("elect chair bob")
		awaitKeys(t, "chair/", 2)
		if second.Output() != "" {
			t.Error("two programs lead")
		}
		first.Stop(syscall.SIGINT)
		second.Await("bob")
		listener.Await("bob")
	})
	run("make-mirror", func(t *testing.T, e etcdctl) {
		to := cluster.Start(t, cluster.Options{Daemons: 1}).Daemons[0]
		e.expect("put m/old 1", "", "^OK")
		w := etcdctl{t, to.URL}.start("watch m/ --prefix --rev 1")
		e.start("make-mirror --prefix m/ " + to.Etcd)
		w.Await("PUT\nm/old\n1\n")
		e.expect("put m/new 2", "", "^OK")
		e.expect("del m/old", "", "1")
		w.Await("PUT\nm/new\n2\nDELETE\nm/old\n")
	})
	run("operator", func(t *testing.T, e etcdctl) {
		e.expect("endpoint health --cluster", "", "(is healthy.*){3}")
		e.expect("endpoint status", "", `3\.7\.0, [^,]+, true.*3\.7\.0, [^,]+, false.*3\.7\.0, [^,]+, false`)
		e.expect("member list", "", "started, a, .*"+c.Daemons[0].URL+".*started, b, .*started, c, ")
		e.expect("alarm list", "", "^$")
		e.expect("defrag", "", "(Finished defragmenting.*){3}")
		e.refuse("member remove 1", "evensong ")
		e.expect("user list", "", "^$")
		hash := e.expect("endpoint hashkv", "", `, (\d+)\n`)
		e.expect("endpoint hashkv --cluster", "", "(, "+hash+"\n.*){3}")
		e.endpoints = c.Daemons[0].URL
		dir := t.TempDir()
		e.expect("snapshot save "+filepath.Join(dir, "snapshot"), "", "Snapshot saved")
		e.expect("snapshot status "+filepath.Join(dir, "snapshot"), "", " kB| MB")
		e.expect("snapshot restore --data-dir "+filepath.Join(dir, "restored")+" "+filepath.Join(dir, "snapshot"), "", "restored")
	})
}
