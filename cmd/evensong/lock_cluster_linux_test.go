// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
)

// A jobCluster is three daemons with data on disk, in a network namespace of their own. Clients use Unix sockets. The
// namespace drops TCP, so a client cannot move to another daemon.
type jobCluster struct {
	t     *testing.T
	addrs []string
	enter []string // runs a program in the namespace; nil: there is none, and only one daemon
}

// newJobCluster starts the daemons. Without the right or the programs for partitions, it starts only one.
func newJobCluster(t *testing.T) *jobCluster {
	const network = `ip link set lo up && nft 'add table inet t
		add chain inet t tcp_in { type filter hook input priority 0; }; add rule inet t tcp_in meta l4proto tcp drop
		add chain inet t cut { type filter hook input priority 0; }' && echo ready && exec sleep infinity`
	owner := testcluster.Launch(t, exec.Command("sh", "-c", `exec unshare --net sh -c "$0"`, network))
	isReady := func() bool { return strings.HasSuffix(owner.Output(), "ready\n") }
	testwait.Until(t, func() bool { return isReady() || !owner.Running() }, "a network namespace")
	if !isReady() {
		t.Log("only one daemon: partitions between daemons need root, ip and nft")
		return &jobCluster{t: t, addrs: []string{hastyDaemon(t)}}
	}
	c := &jobCluster{t: t, enter: []string{"nsenter", "--net", "--target", fmt.Sprint(owner.PID())}}
	for i, d := range testcluster.New(t, "evensong", "d1", "d2", "d3").Daemons {
		c.addrs = append(c.addrs, "unix:"+d.Socket)
		d.Args = slices.Concat(c.enter, d.Args, []string{"--bind", fmt.Sprint("127.0.0.", i+1),
			"--peer", "d1=127.0.0.1,d2=127.0.0.2,d3=127.0.0.3", "--data-voters", "d1,d2,d3"})
		d.Start()
	}
	c.awaitMajority()
	return c
}

func (c *jobCluster) command(args ...string) *exec.Cmd {
	args = slices.Concat(c.enter, args)
	return exec.CommandContext(c.t.Context(), args[0], args[1:]...)
}

// list returns the entries of a map at a daemon, or the text of an error.
func (c *jobCluster) list(daemon int, name string) string {
	out, _ := c.command("evensong", "kv", "list", "-s", c.addrs[daemon], name).CombinedOutput()
	return string(out)
}

// awaitMajority waits until each daemon belongs to the majority.
func (c *jobCluster) awaitMajority() {
	for _, addr := range c.addrs {
		var out []byte
		testwait.Until(c.t, func() bool {
			var err error
			out, err = c.command("evensong", "kv", "put", "-s", addr, "probe/key", "value").CombinedOutput()
			return err == nil
		}, "a majority at", addr, func() string { return string(out) })
	}
}

// isolate drops the datagrams between a daemon and the others.
func (c *jobCluster) isolate(daemon int) {
	c.nft(fmt.Sprintf("add rule inet t cut ip saddr %[1]s ip daddr != %[1]s drop\n"+
		"add rule inet t cut ip saddr != %[1]s ip daddr %[1]s drop", fmt.Sprint("127.0.0.", daemon+1)))
}

// heal ends a partition.
func (c *jobCluster) heal() {
	c.nft("flush chain inet t cut")
	c.awaitMajority()
}

func (c *jobCluster) nft(rules string) {
	if c.enter == nil {
		c.t.Fatal("no network namespace for the rules")
	}
	if out, err := c.command("nft", rules).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %s", err, out)
	}
}

// cuttable returns another address of a daemon, and a function that cuts all connections through it forever.
func (c *jobCluster) cuttable(daemon int) (string, func()) {
	network := "tcp"
	addr, isUnix := strings.CutPrefix(c.addrs[daemon], "unix:")
	if isUnix {
		network = "unix"
	}
	l, err := net.Listen("unix", filepath.Join(testcluster.ShortDir(c.t), "socket"))
	if err != nil {
		c.t.Fatal(err)
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			defer near.Close()
			far, err := net.Dial(network, addr)
			if err != nil {
				return
			}
			defer far.Close()
			pass := func(to, from net.Conn) {
				_, _ = io.Copy(to, from)
				to.Close()
			}
			go pass(near, far)
			go pass(far, near)
		}
	}()
	return "unix:" + l.Addr().String(), func() { l.Close() }
}
