// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"evensong/bench/run"
)

// prefix begins the names of our namespaces. The process number follows, so that a later run finds abandoned ones.
const prefix = "evspeer-"

// network is a switch with one cable to each node's namespace: port p<i> of a bridge, the other end e0.
type network struct {
	name string
	n    int
}

func (w *network) ns(i int) string { return w.name + "-" + strconv.Itoa(i+1) }
func address(i int) string         { return "10.99.0." + strconv.Itoa(i+1) }
func addresses(n int) (a []string) {
	for i := range n {
		a = append(a, address(i))
	}
	return a
}
func mac(i int) string { return fmt.Sprintf("02:00:0a:63:00:%02x", i+1) }

// in returns the command line that runs a program in a node's namespace, with mounts of its own.
func (w *network) in(i int, args ...string) []string {
	return append([]string{"ip", "netns", "exec", w.ns(i)}, args...)
}

// newNetwork creates namespaces and cables. After an error the network must still be removed.
func newNetwork(ctx context.Context, name string, n int) (*network, error) {
	w := &network{name: prefix + strconv.Itoa(os.Getpid()) + "-" + name, n: n}
	sw := w.name + "-sw"
	if err := run.IP(ctx, "", "netns", "add", sw); err != nil {
		return w, err
	}
	var b strings.Builder
	// Without snooping, the bridge sends multicast to all ports at once.
	b.WriteString("link add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0\nlink set br0 up\n")
	for i := range n {
		if err := run.IP(ctx, "", "netns", "add", w.ns(i)); err != nil {
			return w, err
		}
		fmt.Fprintf(&b, "link add p%d type veth peer name e0 netns %s\nlink set p%[1]d master br0\nlink set p%[1]d up\n", i+1, w.ns(i))
	}
	if err := run.IP(ctx, b.String(), "-n", sw, "-batch", "-"); err != nil {
		return w, err
	}
	for i := range n {
		if err := run.ConfigureNamespace(ctx, w.ns(i), i, n, address, mac); err != nil {
			return w, err
		}
	}
	return w, nil
}

func (w *network) remove() {
	for i := range w.n {
		removeNamespace(w.ns(i))
	}
	removeNamespace(w.name + "-sw")
}

// removeNamespace kills the processes in a namespace, and removes it. It also works after an interrupt.
func removeNamespace(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if pids, err := exec.CommandContext(ctx, "ip", "netns", "pids", name).Output(); err == nil {
		for s := range strings.FieldsSeq(string(pids)) {
			if n, err := strconv.Atoi(s); err == nil && n > 1 {
				if p, err := os.FindProcess(n); err == nil {
					_ = p.Kill()
				}
			}
		}
	}
	_ = run.IP(ctx, "", "netns", "del", name)
}

// sweepUp removes the namespaces of killed runs, with the processes in them.
func sweepUp() {
	out, err := exec.Command("ip", "netns", "list").Output()
	if err != nil {
		return
	}
	for line := range strings.Lines(string(out)) {
		if f := strings.Fields(line); len(f) > 0 && abandoned(f[0]) {
			removeNamespace(f[0])
		}
	}
}

// abandoned reports whether a name belongs to a run whose process has ended.
func abandoned(name string) bool {
	rest, ours := strings.CutPrefix(name, prefix)
	pid, _, _ := strings.Cut(rest, "-")
	n, err := strconv.Atoi(pid)
	if !ours || err != nil {
		return false
	}
	p, err := os.FindProcess(n)
	if err != nil {
		return true
	}
	err = p.Signal(syscall.Signal(0))
	return errors.Is(err, syscall.ESRCH) || errors.Is(err, os.ErrProcessDone)
}
