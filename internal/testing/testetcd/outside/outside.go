// SPDX-License-Identifier: Apache-2.0

// Package outside runs the programs of other projects beside a cluster. Its tests take minutes and need those programs,
// so they run only with EVENSONG_ETCD=all. Then a missing program is a failure.
package outside

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testwait"
)

// Long skips the test unless the variable asks for it.
func Long(t testing.TB) {
	t.Helper()
	if os.Getenv("EVENSONG_ETCD") != "all" {
		t.Skip("NOT RUN: it needs EVENSONG_ETCD=all")
	}
}

// Check ends the test after an error.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Client returns etcd's own client for some daemons.
func Client(t testing.TB, urls ...string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: urls, Logger: zap.NewNop(), MaxCallSendMsgSize: 16 << 20})
	Check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// KillInTurn kills and restarts each daemon. It calls during while the daemon is down.
func KillInTurn(c *cluster.Cluster, during func()) {
	for _, d := range c.Daemons {
		d.Kill()
		during()
		d.Start()
		d.AwaitReady()
	}
}

// A Process is a program that ends with the test at the latest. A failed test shows the end of its output.
type Process struct {
	*testcluster.Process
	t testing.TB
}

// Start starts a program.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	return &Process{testcluster.Launch(t, cmd), t}
}

// Run runs a program that must succeed, and returns its output.
func Run(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	p := Start(t, cmd)
	if status := p.Wait(); status != 0 {
		t.Fatalf("%.200s has ended with status %d", cmd, status)
	}
	return p.Output()
}

// Wait waits for the end of the program, and returns its exit status.
func (p *Process) Wait() int {
	p.t.Helper()
	if !p.EndsWithin(3 * time.Minute) {
		p.t.Fatalf("%.200s does not end", p.Cmd)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Stop sends a signal, and waits for the end of the program.
func (p *Process) Stop(s syscall.Signal) {
	p.t.Helper()
	_ = p.Signal(s) // Wait reports a program that goes on
	p.Wait()
}

// Await returns once the program has printed a text.
func (p *Process) Await(text string) {
	p.t.Helper()
	testwait.Until(p.t, func() bool { return !p.Running() || strings.Contains(p.Output(), text) }, "no output ", text)
	if !strings.Contains(p.Output(), text) {
		p.t.Fatalf("%.200s has ended without the output %q", p.Cmd, text)
	}
}
