// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// The first token has all rights, and the others have fewer.
const (
	adminToken    = "secret-of-a-test-with-all-rights"
	operatorToken = "secret-of-an-operator"
	shopToken     = "secret-of-the-shop"
)

// tokenTimeout is long, so that a busy machine does not look like a failure.
const tokenTimeout = 3 * time.Second

// cluster is daemons in processes of their own, on the loopback interface.
type cluster struct {
	*testcluster.Cluster
	t       *testing.T
	token   string
	daemons map[string]*daemon
}

type daemon struct {
	*testcluster.Daemon
	clients string   // address for clients
	page    string   // address of the page
	usual   []string // command line
}

// newCluster starts the daemons.
func newCluster(t *testing.T, names ...string) *cluster {
	t.Helper()
	c := prepare(t, "", names...)
	for _, name := range names {
		c.start(name)
	}
	return c
}

// prepare writes the files of the daemons, with further settings.
func prepare(t *testing.T, settings string, names ...string) *cluster {
	t.Helper()
	c := &cluster{testcluster.New(t, testcluster.MustProgram(t), names...), t, adminToken, map[string]*daemon{}}
	conf := fmt.Sprintf("DangerousMonitor = true\nTokenTimeout = %d\n%s\n", tokenTimeout.Milliseconds(), settings)
	for _, d := range c.Daemons {
		conf += fmt.Sprintf("Spread_Segment unicast:%d { %s 127.0.0.1 }\n", d.Port, d.Name)
		clients := testport.Addr(t).String()
		page := testport.Addr(t).String()
		usual := append(d.Args, "-c", "conf", "--listen", clients, "--admin-listen", page,
			"--admin-token-file", "token")
		c.daemons[d.Name] = &daemon{d, clients, page, usual}
	}
	tokens := fmt.Sprintf("admin %s operate read=* change=*\n%s\nshop %s read=shop\n", c.token, operatorToken, shopToken)
	for file, text := range map[string]string{"conf": conf, "token": tokens} {
		testtext.WriteFile(t, filepath.Join(c.Dir, file), text)
	}
	return c
}

// start starts a daemon as an operator would.
func (c *cluster) start(name string, flags ...string) {
	c.t.Helper()
	d := c.daemons[name]
	d.Args = slices.Concat(d.usual, flags)
	d.Start()
	testwait.Until(c.t, func() bool {
		conn, err := net.Dial("tcp", d.page)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}, "daemon", name, "listens")
}

// crash is kill -9.
func (c *cluster) crash(name string) { c.daemons[name].Kill() }

func (c *cluster) signal(name string, s syscall.Signal) {
	c.t.Helper()
	err := c.daemons[name].Cmd.Process.Signal(s)
	if err != nil {
		c.t.Fatal(err)
	}
}

// run runs a command of an operator.
func (c *cluster) run(args ...string) {
	c.t.Helper()
	err := testcluster.Finish(c.Command(args...))
	if err != nil {
		c.t.Fatal(err)
	}
}
