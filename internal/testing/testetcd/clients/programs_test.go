// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func start(t *testing.T) *cluster.Cluster {
	outside.Long(t)
	return cluster.Start(t, cluster.Options{})
}

func TestPythonEtcd3(t *testing.T)   { python(t, "testdata/with_etcd3.py") }
func TestPythonEtcd3gw(t *testing.T) { python(t, "testdata/with_etcd3gw.py") }

// python runs a script with Debian's interpreter. Another one on the PATH would not find Debian's packages.
func python(t *testing.T, script string) {
	host, port, err := net.SplitHostPort(start(t).Daemons[1].Etcd)
	outside.Check(t, err)
	outside.Run(t, exec.Command("/usr/bin/python3", script, host, port))
}

// TestNode needs the package etcd3 of npm in NODE_PATH.
func TestNode(t *testing.T) {
	outside.Run(t, exec.Command("node", append([]string{"testdata/with_etcd3.cjs"}, start(t).URLs()...)...))
}

// TestTraefik gives Traefik a route, and changes it while Traefik runs and daemons are killed.
func TestTraefik(t *testing.T) {
	c := start(t)
	etcd, entry := outside.Client(t, c.URLs()...), testport.Addr(t).String()
	route := func(name string) {
		backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, name)
		}))
		t.Cleanup(backend.Close)
		testwait.Until(t, func() bool { // a daemon may just have been killed
			_, err := etcd.Txn(testwait.Context(t)).Then(
				clientv3.OpPut("traefik/http/routers/r/rule", "PathPrefix(`/`)"),
				clientv3.OpPut("traefik/http/routers/r/service", "s"),
				clientv3.OpPut("traefik/http/services/s/loadbalancer/servers/0/url", backend.URL),
			).Commit()
			return err == nil
		}, "the route is not written")
	}
	await := func(want string) {
		t.Helper()
		testwait.Until(t, func() bool {
			r, err := http.Get("http://" + entry)
			if err != nil {
				return false
			}
			defer r.Body.Close()
			b, _ := io.ReadAll(r.Body) // a short answer is a wrong one
			return string(b) == want
		}, "Traefik does not answer ", want)
	}
	route("first")
	cmd := exec.Command("traefik", "--global.checknewversion=false", "--global.sendanonymoususage=false",
		"--entrypoints.web.address="+entry,
		"--providers.etcd.endpoints="+strings.ReplaceAll(strings.Join(c.URLs(), ","), "http://", ""))
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "XDG_CONFIG_HOME="+cmd.Dir) // it searches them for settings
	outside.Start(t, cmd)
	await("first")
	changes := 0
	change := func() {
		changes++
		route(fmt.Sprint("change ", changes))
		await(fmt.Sprint("change ", changes))
	}
	change()
	outside.KillInTurn(c, change)
}
