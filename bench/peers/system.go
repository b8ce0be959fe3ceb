// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

// system is one side of a comparison. In a flag, it is a name and options, joined by "+".
type system struct {
	text    string
	name    string
	loss    string   // evensong: share of the datagrams that each daemon drops
	binary  string   // evensong: another program instead of -binary
	options []string // corosync: settings of totem, NAME=VALUE
}

const (
	evensong = "evensong"
	corosync = "corosync" // the best of a sweep
)

var transports = []string{"knet", "udp", "udpu"}

// names returns all systems.
func names() []string {
	all := []string{evensong, corosync}
	for _, t := range transports {
		all = append(all, corosync+"-"+t)
	}
	return all
}

func parseSystem(text string) (system, error) {
	words := strings.Split(text, "+")
	s := system{text: text, name: words[0]}
	if !slices.Contains(names(), s.name) {
		return s, fmt.Errorf("%s: want one of %s", text, strings.Join(names(), ", "))
	}
	for _, w := range words[1:] {
		key, value, _ := strings.Cut(w, "=")
		switch {
		case s.name == evensong && key == "binary":
			s.binary = value
		case s.name == evensong && key == "loss":
			s.loss = value
			if v, err := strconv.ParseFloat(value, 64); err != nil || !(v >= 0 && v < 1) {
				return s, fmt.Errorf("%s: %s: want a share, at least 0 and below 1", text, w)
			}
		default:
			return s, fmt.Errorf("%s: %s has no option %q", text, s.name, w)
		}
	}
	return s, nil
}

// cluster is a system that runs: its network, its daemons, and the members that send and receive.
type cluster struct {
	*run.Cluster
	net              *testcluster.Network
	daemons, members []*run.Child
}

// start starts a system, and waits until all members are connected. Evensong has one chance. corosync with large
// windows and packets sometimes fails an assertion of its own while its first members connect.
func (b *bench) start(ctx context.Context, s system) (started *cluster, err error) {
	err = b.Retry(ctx, func(error) bool { return s.name != evensong }, func() (err error) {
		c := &cluster{}
		c.Cluster, err = b.NewCluster()
		if err != nil {
			return err
		}
		err = b.startNodes(ctx, c, s, b.o.nodes)
		if err != nil {
			defer c.stop()
			return fmt.Errorf("start %s: %w", s.text, c.Explain(err))
		}
		started = c
		return nil
	})
	return started, err
}

func (b *bench) startNodes(ctx context.Context, c *cluster, s system, n int) (err error) {
	c.net, err = testcluster.NewNetwork(n)
	if err == nil {
		err = c.net.Connect()
	}
	if err != nil {
		return err
	}
	if s.name == evensong {
		err = b.startEvensong(ctx, c, s, n)
	} else {
		err = b.startCorosync(ctx, c, s, n)
	}
	if err == nil {
		_, err = run.Ask(ctx, c.members, "")
	}
	return err
}

// stop ends members, then daemons, and removes the network.
func (c *cluster) stop() {
	if c == nil {
		return
	}
	run.Stop(c.members)
	c.Stop()
	c.net.Remove()
}

// daemon starts a daemon on node i.
func (c *cluster) daemon(i int, env []string, args ...string) error {
	d, err := c.StartProgram("daemon", env, c.net.In(i, args...)...)
	if err == nil {
		c.daemons = append(c.daemons, d)
	}
	return err
}

// member starts a member. It has one thread for Go code, as members in C do, because many processes share the machine.
func (c *cluster) member(args ...string) error {
	m, err := c.StartProgram("member", []string{"GOMAXPROCS=1"}, args...)
	if err == nil {
		c.members = append(c.members, m)
	}
	return err
}

func (b *bench) startEvensong(ctx context.Context, c *cluster, s system, n int) error {
	program, err := b.Binary(ctx)
	if err != nil {
		return err
	}
	segment := "239.192.7.1:4803"
	if n == 1 {
		segment = "unicast:4803"
	}
	conf := "Spread_Segment " + segment + " {\n"
	for i := range n {
		conf += fmt.Sprintf("    d%d %s\n", i+1, testcluster.Address(i))
	}
	file := filepath.Join(c.Dir, "spread.conf")
	if err := os.WriteFile(file, []byte(conf+"}\n"), 0o644); err != nil {
		return err
	}
	socket := func(i int) string { return filepath.Join(c.Dir, fmt.Sprintf("%d.s", i+1)) }
	for i := range n {
		args := []string{cmp.Or(s.binary, program), "serve", "-n", fmt.Sprint("d", i+1), "-c", file,
			"--unix-socket", socket(i), "--bind", testcluster.Address(i),
			"--admin-socket", "none", "--log-level", "warn"}
		if err := c.daemon(i, []string{"EVENSONG_LOSS=" + s.loss}, args...); err != nil {
			return err
		}
	}
	for i := range n {
		if err := c.member(run.Self(), "member", "unix:"+socket(i), fmt.Sprint(i), fmt.Sprint(n)); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) startCorosync(ctx context.Context, c *cluster, s system, n int) error {
	member, err := b.compileMember(ctx)
	if err != nil {
		return err
	}
	for i := range n {
		file := filepath.Join(c.Dir, fmt.Sprintf("corosync%d.conf", i+1))
		if err := os.WriteFile(file, []byte(corosyncConf(s, i, n)), 0o644); err != nil {
			return err
		}
		// Each has directories of its own in memory for files that all would write.
		script := "for d in /run /dev/shm /var/lib/corosync; do mount -t tmpfs tmpfs $d || exit; done; exec corosync -f -c " + file
		if err := c.daemon(i, nil, "sh", "-c", script); err != nil {
			return err
		}
	}
	for i, d := range c.daemons {
		for try := 0; ; try++ { // until the process is corosync itself, with the mounts that the member shares
			name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", d.PID()))
			if strings.TrimSpace(string(name)) == "corosync" {
				break
			}
			if try == 500 {
				return d.Problem("it does not start")
			}
			if err := run.Pause(ctx, 10*time.Millisecond); err != nil {
				return err
			}
		}
		err := c.member("nsenter", "-t", fmt.Sprint(d.PID()), "-m", "-n", member, fmt.Sprint(i), fmt.Sprint(n))
		if err != nil {
			return err
		}
	}
	return nil
}

// corosyncConf is the configuration file of node i of n. It has the package's defaults, but no encryption and no
// real-time priority, because the daemons would then take all time from their clients.
func corosyncConf(s system, i, n int) string {
	transport := strings.TrimPrefix(s.name, corosync+"-")
	var t strings.Builder
	fmt.Fprintf(&t, "    version: 2\n    cluster_name: bench\n    transport: %s\n    crypto_cipher: none\n    crypto_hash: none\n", transport)
	for _, o := range s.options {
		k, v, _ := strings.Cut(o, "=")
		fmt.Fprintf(&t, "    %s: %s\n", k, v)
	}
	if transport == "udp" {
		fmt.Fprintf(&t, "    interface {\n        linknumber: 0\n        bindnetaddr: %s\n", testcluster.Address(i))
		t.WriteString("        mcastaddr: 239.192.8.1\n        mcastport: 5405\n    }\n")
	}
	var nodes strings.Builder
	for k := range n {
		fmt.Fprintf(&nodes, "    node {\n        nodeid: %d\n        name: n%[1]d\n        ring0_addr: %s\n    }\n",
			k+1, testcluster.Address(k))
	}
	return fmt.Sprintf("totem {\n%s}\nnodelist {\n%s}\n", t.String(), nodes.String()) +
		"logging {\n    to_stderr: yes\n    to_syslog: no\n    to_logfile: no\n}\nsystem {\n    sched_rr: no\n}\n"
}

//go:embed c/*.c c/*.h
var sources embed.FS

// compileMember builds corosync's member, once.
func (b *bench) compileMember(ctx context.Context) (string, error) {
	program := filepath.Join(b.Dir, "cpg")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	dir := program + ".source"
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, sources)); err != nil { // an earlier call may have failed
		return "", err
	}
	args := []string{"-std=c11", "-O2", "-Wall", "-o", program, dir + "/c/load.c", dir + "/c/cpg.c", "-lcpg"}
	return program, testcluster.Finish(exec.CommandContext(ctx, "gcc", args...))
}
