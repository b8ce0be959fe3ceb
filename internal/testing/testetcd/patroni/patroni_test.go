// SPDX-License-Identifier: Apache-2.0

package patroni

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

const (
	// ttl is the time to live of the leader's key, in seconds. It is the least that Patroni recommends.
	ttl = 20
	// nobody is the user of Patroni if the test runs as root, which PostgreSQL refuses.
	nobody = 65534
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestPatroni(t *testing.T) {
	outside.Long(t)
	c := cluster.Start(t, cluster.Options{})
	one := startNode(t, c, "one")
	one.await("/primary")
	one.sql("create table t (n int)")
	two := startNode(t, c, "two")
	two.await("/replica")
	rows := 0
	write := func(primary, replica *node) {
		t.Helper()
		rows++
		// Patroni calls a node the primary before PostgreSQL has finished its promotion.
		promoted := func() bool { return primary.sql("select pg_is_in_recovery()") == "f" }
		testwait.Until(t, promoted, "the primary is read-only")
		primary.sql("insert into t values (1)")
		arrived := func() bool { return replica.sql("select count(*) from t") == strconv.Itoa(rows) }
		testwait.Until(t, arrived, "the replica lacks a row")
	}
	write(one, two)

	// Each daemon is down for longer than the time to live, so the leader must renew its lease elsewhere.
	outside.KillInTurn(c, func() {
		for end := time.Now().Add((ttl + 2) * time.Second); time.Now().Before(end); time.Sleep(time.Second) {
			write(one, two)
		}
	})
	log := strings.ToLower(one.Output() + two.Output())
	if strings.Contains(log, "demot") || strings.Contains(log, "promot") {
		t.Fatal("a role has changed while daemons were killed")
	}

	began := time.Now()
	status, text := one.call(http.MethodPost, "/switchover", `{"leader":"one","candidate":"two"}`)
	if status != http.StatusOK {
		t.Fatalf("switchover: %d %s", status, text)
	}
	two.await("/primary")
	t.Logf("the switchover took %v", time.Since(began).Round(time.Second))
	one.await("/replica")
	write(two, one)

	began = time.Now()
	two.crash()
	one.await("/primary")
	t.Logf("the failover took %v, with a time to live of %d s", time.Since(began).Round(time.Second), ttl)
	write(one, one)
}

// A node is a Patroni with its PostgreSQL.
type node struct {
	*outside.Process
	t             *testing.T
	dir, bin      string
	api, database netip.AddrPort
}

func startNode(t *testing.T, c *cluster.Cluster, name string) *node {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	if len(found) == 0 {
		t.Fatal("Debian's package postgresql is missing")
	}
	dir, err := os.MkdirTemp("", "patroni") // another user cannot enter t.TempDir
	outside.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Getuid() == 0 {
		outside.Check(t, os.Chown(dir, nobody, nobody))
	}
	n := &node{t: t, dir: dir, bin: filepath.Dir(found[0]), api: testport.Addr(t), database: testport.Addr(t)}
	type m = map[string]any
	settings, err := json.Marshal(m{ // JSON is YAML
		"scope": "test", "name": name,
		"etcd3":    m{"hosts": strings.ReplaceAll(strings.Join(c.URLs(), ","), "http://", "")},
		"restapi":  m{"listen": n.api, "connect_address": n.api},
		"watchdog": m{"mode": "off"},
		"bootstrap": m{
			"dcs":    m{"ttl": ttl, "loop_wait": 2, "retry_timeout": 9},
			"initdb": []any{"no-sync", m{"auth": "trust"}},
		},
		"postgresql": m{
			"listen": n.database, "connect_address": n.database, "bin_dir": n.bin,
			"data_dir": filepath.Join(dir, "data"), "pgpass": filepath.Join(dir, "pgpass"),
			"basebackup":     []any{"no-sync", m{"checkpoint": "fast"}},
			"authentication": m{"superuser": m{"username": "postgres"}, "replication": m{"username": "replicator"}},
			"parameters":     m{"unix_socket_directories": dir, "fsync": "off", "shared_buffers": "16MB"},
		},
	})
	outside.Check(t, err)
	file := filepath.Join(dir, "patroni.yml")
	outside.Check(t, os.WriteFile(file, settings, 0o644))
	n.Process = outside.Start(t, n.command("patroni", file))
	t.Cleanup(n.crash)
	return n
}

func (n *node) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = n.dir, []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8", "HOME=" + n.dir}
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	return cmd
}

// crash ends Patroni and PostgreSQL without a word to the daemons.
func (n *node) crash() {
	n.Stop(syscall.SIGKILL)
	_ = n.command(n.bin+"/pg_ctl", "stop", "-m", "immediate", "-D", "data").Run() // it may not run
}

func (n *node) sql(query string) string {
	n.t.Helper()
	url := fmt.Sprintf("postgres://postgres@%s/postgres", n.database)
	out, err := n.command(n.bin+"/psql", "-XAtc", query, url).CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s", query, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (n *node) call(method, path, body string) (status int, text string) {
	request, err := http.NewRequest(method, "http://"+n.api.String()+path, strings.NewReader(body))
	outside.Check(n.t, err)
	r, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer r.Body.Close()
	b, _ := io.ReadAll(r.Body) // it is only for messages
	return r.StatusCode, string(b)
}

// await returns once Patroni confirms a role.
func (n *node) await(role string) {
	n.t.Helper()
	var status int
	var text string
	testwait.Until(n.t, func() bool {
		time.Sleep(200 * time.Millisecond)
		status, text = n.call(http.MethodGet, role, "")
		return status == http.StatusOK
	}, func() string { return fmt.Sprintf("%s: %d %s", role, status, text) })
}
