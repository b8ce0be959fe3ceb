// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// These tokens have fewer rights than that of a cluster, which has all.
const (
	operatorToken = "secret-of-an-operator"
	shopToken     = "secret-of-the-shop"
)

// cluster is daemons in processes of their own, on the loopback interface.
type cluster struct {
	t       *testing.T
	dir     string
	program string
	token   string
	daemons map[string]*daemon
}

type daemon struct {
	name    string
	clients string // address for them
	page    string // address of the page
	process *exec.Cmd
}

// newCluster builds the program and starts the daemons.
func newCluster(t *testing.T, names ...string) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "evensong-page-") // not t.TempDir: paths of Unix sockets are short
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: dir, program: filepath.Join(dir, "evensong"), token: "secret-of-a-test", daemons: map[string]*daemon{}}
	t.Cleanup(c.end)
	build := exec.Command("go", "build", "-C", "../../../..", "-o", c.program, "./cmd/evensong") // in its own module
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	conf := "DangerousMonitor = true\nTokenTimeout = 3000\n" // a busy machine must not look like a failure
	for _, name := range names {
		conf += fmt.Sprintf("Spread_Segment unicast:%d { %s 127.0.0.1 }\n", testport.Reserve(t), name)
		c.daemons[name] = &daemon{
			name: name, clients: fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t)), page: fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t)),
		}
	}
	tokens := fmt.Sprintf("admin %s operate read=* change=*\n%s\nshop %s read=shop\n", c.token, operatorToken, shopToken)
	for file, text := range map[string]string{"conf": conf, "token": tokens} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range names {
		c.start(name)
	}
	return c
}

// command is the program, without variables that would change its behavior.
func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.program, args...)
	cmd.Dir = c.dir
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "EVENSONG_") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	return cmd
}

// start starts a daemon as an operator would.
func (c *cluster) start(name string, flags ...string) {
	c.t.Helper()
	d := c.daemons[name]
	d.process = c.command("serve", "-c", "conf", "-n", name, "--listen", d.clients, "--unix-socket", name+".socket",
		"--state-dir", name+".state", "--runtime-dir", ".", "--admin-listen", d.page, "--admin-token-file", "token")
	d.process.Args = append(d.process.Args, flags...)
	log, err := os.OpenFile(filepath.Join(c.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	d.process.Stdout, d.process.Stderr = log, log
	if err := d.process.Start(); err != nil {
		c.t.Fatal(err)
	}
	testwait.Until(c.t, func() bool {
		conn, err := net.Dial("tcp", d.page)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}, "daemon", name, "listens\n", func() string { text, _ := os.ReadFile(log.Name()); return string(text) })
}

// crash is kill -9.
func (c *cluster) crash(name string) {
	c.signal(name, syscall.SIGKILL)
	_ = c.daemons[name].process.Wait()
}

func (c *cluster) signal(name string, s syscall.Signal) {
	c.t.Helper()
	if err := c.daemons[name].process.Process.Signal(s); err != nil {
		c.t.Fatal(err)
	}
}

// run runs a command of an operator.
func (c *cluster) run(args ...string) {
	c.t.Helper()
	if out, err := c.command(append(args, "--runtime-dir", ".")...).CombinedOutput(); err != nil {
		c.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

func (c *cluster) end() {
	for _, d := range c.daemons {
		if d.process != nil && d.process.ProcessState == nil {
			_ = d.process.Process.Kill()
			_ = d.process.Wait()
		}
	}
	if c.t.Failed() {
		logs, _ := filepath.Glob(filepath.Join(c.dir, "*.log"))
		for _, log := range logs {
			text, _ := os.ReadFile(log)
			c.t.Logf("%s ends with:\n%s", filepath.Base(log), text[max(0, len(text)-4000):])
		}
	}
	os.RemoveAll(c.dir)
}
