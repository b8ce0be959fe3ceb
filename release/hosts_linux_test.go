// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// patience bounds each wait for a host.
const patience = 90 * time.Second

// A host is a Debian root with systemd as process 1, in namespaces of its own.
type host struct {
	t          *testing.T
	name, root string
	pid        string // of its systemd
}

// shell runs a script on this machine, which must succeed.
func shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", script, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// boot starts copies of the root base with the addresses 10.0.0.1, 10.0.0.2 and so on. Their network leads nowhere
// else. Each has the directory packages as /mnt.
func boot(t *testing.T, base, packages string, names ...string) (hosts []*host) {
	namespace := func(name string) string {
		name = fmt.Sprint("evensong-", os.Getpid(), "-", name)
		shell(t, `ip netns add $1`, name)
		t.Cleanup(func() { shell(t, `ip netns del $1`, name) })
		return name
	}
	lan := namespace("lan")
	shell(t, `ip -n $1 link add lan up type bridge`, lan)
	for i, name := range names {
		h := &host{t: t, name: name, root: filepath.Join(t.TempDir(), name)}
		network := namespace(name)
		shell(t, `ip -n $1 link add name $3 up master lan type veth peer name eth0 netns $2
			ip -n $2 address add $4/24 dev eth0; ip -n $2 link set eth0 up; ip -n $2 link set lo up`,
			lan, network, name, fmt.Sprint("10.0.0.", i+1))
		shell(t, `cp -a "$1" "$2"; echo $3 >"$2/etc/hostname"`, base, h.root, fmt.Sprint("host", i+1))
		h.start(network, packages)
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		h.await(`systemctl is-active multi-user.target`)
	}
	return hosts
}

// controlGroups makes a control group below those of this process, in each hierarchy that systemd manages. Without
// systemd on this machine, systemd-nspawn makes none, and the hosts would share one.
func controlGroups(t *testing.T, name string) (dirs []string) {
	for line := range strings.Lines(shell(t, `cat /proc/self/cgroup`)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		for _, mount := range map[string][]string{"": {"", "unified"}, "name=systemd": {"systemd"}}[f[1]] {
			own := filepath.Join("/sys/fs/cgroup", mount, f[2])
			if _, err := os.Stat(own + "/cgroup.procs"); err == nil {
				dir := filepath.Join(own, name)
				shell(t, `mkdir "$1"`, dir)
				t.Cleanup(func() { shell(t, `find "$1" -depth -type d -exec rmdir {} +`, dir) })
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

func (h *host) start(network, packages string) {
	t := h.t
	const script = `for group; do echo $$ >"$group/cgroup.procs"; done
		exec systemd-nspawn --boot --quiet --register=no --keep-unit --link-journal=no --resolv-conf=off --console=pipe \
			--directory="$ROOT" --network-namespace-path=/run/netns/$NETWORK --machine=$NETWORK --bind-ro="$PACKAGES:/mnt"`
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, controlGroups(t, network)...)...)
	cmd.Env = append(os.Environ(), "ROOT="+h.root, "NETWORK="+network, "PACKAGES="+packages)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() && h.pid != "" {
			out, _ := h.try(`journalctl -u evensong -o cat -n 15; evensong status | head`)
			t.Logf("%s:\n%s", h.name, out)
		}
		cmd.Process.Signal(syscall.SIGTERM) // an orderly shutdown
		defer time.AfterFunc(patience, func() { cmd.Process.Signal(syscall.SIGTERM) }).Stop()
		cmd.Wait()
		os.Remove("/run/systemd/nspawn/propagate/" + network) // systemd-nspawn leaves it if /run is on a disk
	})
	for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", cmd.Process.Pid))
		for _, pid := range strings.Fields(string(children)) {
			if name, _ := os.ReadFile("/proc/" + pid + "/comm"); string(name) == "systemd\n" {
				h.pid = pid
				return
			}
		}
		if time.Now().After(end) {
			t.Fatal("systemd does not start on ", h.name)
		}
	}
}

// try runs a script as root on the host.
func (h *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", h.pid, "--all", "--root", "--wd", "/bin/sh", "-ec", script)
	cmd.Env, cmd.WaitDelay = []string{"PATH=/usr/sbin:/usr/bin", "DEBIAN_FRONTEND=noninteractive"}, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run runs a script that must succeed.
func (h *host) run(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	if err != nil {
		h.t.Fatalf("%s: %s: %v\n%s", h.name, script, err, out)
	}
	return out
}

// expect runs a script whose output must contain want.
func (h *host) expect(script, want string) {
	h.t.Helper()
	if out := h.run(script); !strings.Contains(out, want) {
		h.t.Errorf("%s: %s: want %q in:\n%s", h.name, script, want, out)
	}
}

// await repeats a script until it succeeds.
func (h *host) await(script string) {
	h.t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if _, err := h.try(script); err == nil {
			return
		}
	}
	h.run(script)
}
