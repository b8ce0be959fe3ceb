// SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// prefix begins each name of NewName. The ID of the process follows, so that a later run finds the remains of a killed
// one.
const prefix = "evstest-"

var names atomic.Int64

// NewName returns a name for a directory or a namespace that no other running test has.
func NewName() string { return fmt.Sprint(prefix, os.Getpid(), "-", names.Add(1)) }

// abandoned reports whether a name is from NewName, and its process has ended.
func abandoned(name string) bool {
	rest, ours := strings.CutPrefix(name, prefix)
	pid, _, _ := strings.Cut(rest, "-")
	return ours && errors.Is(signal(pid, 0), os.ErrProcessDone)
}

// signal sends a signal to the process with a decimal ID.
func signal(pid string, s syscall.Signal) error {
	n, err := strconv.Atoi(pid)
	if err != nil || n <= 1 {
		return fmt.Errorf("%q is not the ID of a test's process", pid)
	}
	p, err := os.FindProcess(n)
	if err != nil {
		return err
	}
	return p.Signal(s)
}

// A Network is a network namespace for each host, and one for their switch. Hosts count from 0, and each has one
// device, e0. Nothing appears in the system's own namespace. It needs Linux, root and iproute2.
type Network struct {
	Switch string   // the name of the switch's namespace
	Hosts  []string // the names of the hosts' namespaces

	links []*os.File // the other ends of delayed devices
}

// Address returns the IP address of a host.
func Address(host int) string { return fmt.Sprint("10.99.0.", host+1) }

// Port returns the device of the switch that leads to a host.
func Port(host int) string { return fmt.Sprint("p", host+1) }

// mac returns the MAC address of a host. Its last byte is the host's number plus 1, by which carry forwards frames.
func mac(host int) string { return fmt.Sprintf("02:00:0a:63:00:%02x", host+1) }

// sweep removes the namespaces of killed runs.
var sweep = sync.OnceFunc(func() {
	list, _ := exec.Command("ip", "netns", "list").Output() // NewNetwork reports a missing program
	for word := range strings.FieldsSeq(string(list)) {
		if abandoned(word) {
			removeNamespace(word)
		}
	}
})

// NewNetwork makes the namespaces, without links.
func NewNetwork(hosts int) (*Network, error) {
	sweep()
	name := NewName()
	n := &Network{Switch: name + "-sw"}
	script := "netns add " + n.Switch + "\n"
	for i := range hosts {
		n.Hosts = append(n.Hosts, fmt.Sprint(name, "-", i+1))
		script += "netns add " + n.Hosts[i] + "\n"
	}
	err := Run(script, "ip", "-batch", "-")
	if err != nil {
		n.Remove()
		return nil, fmt.Errorf("network namespaces need root and iproute2: %w", err)
	}
	return n, nil
}

// IP runs a script of the program ip in a namespace.
func IP(namespace, script string) error { return Run(script, "ip", "-n", namespace, "-batch", "-") }

// Bridge makes a bridge in the switch, with a cable to each of some hosts. Without snooping, the bridge sends multicast
// to all ports at once.
func (n *Network) Bridge(name string, hosts ...int) error {
	script := "link add " + name + " up type bridge stp_state 0 forward_delay 0 mcast_snooping 0\n"
	for _, i := range hosts {
		script += fmt.Sprintf("link add %s up master %s type veth peer name e0 netns %s\n", Port(i), name, n.Hosts[i])
	}
	return IP(n.Switch, script)
}

// Connect joins all hosts by the bridge br0, and gives them their addresses.
func (n *Network) Connect() error {
	var all []int
	for i := range n.Hosts {
		all = append(all, i)
	}
	err := n.Bridge("br0", all...)
	if err != nil {
		return err
	}
	return n.configure()
}

// configure starts the devices of all hosts. Their neighbors are fixed. Otherwise, after a partition longer than the
// kernel's three seconds of address requests, the time of a merge would depend on the next request.
func (n *Network) configure() error {
	for i, host := range n.Hosts {
		script := fmt.Sprintf("link set lo up\nlink set e0 address %s\naddr add %s/24 dev e0\nlink set e0 up\n",
			mac(i), Address(i))
		for k := range n.Hosts {
			if k != i {
				script += fmt.Sprintf("neigh replace %s lladdr %s dev e0 nud permanent\n", Address(k), mac(k))
			}
		}
		err := IP(host, script)
		if err != nil {
			return err
		}
	}
	return nil
}

// In returns the command line that runs a program on a host, with mounts of its own. A nil Network is this machine.
func (n *Network) In(host int, line ...string) []string {
	if n == nil {
		return line
	}
	return append([]string{"ip", "netns", "exec", n.Hosts[host]}, line...)
}

// Remove kills the processes in the namespaces, and removes the namespaces.
func (n *Network) Remove() {
	if n == nil {
		return
	}
	for _, link := range n.links {
		link.Close()
	}
	for _, host := range n.Hosts {
		removeNamespace(host)
	}
	removeNamespace(n.Switch)
}

// removeNamespace ignores errors, because the namespace or its processes may be gone.
func removeNamespace(name string) {
	pids, _ := exec.Command("ip", "netns", "pids", name).Output()
	for pid := range strings.FieldsSeq(string(pids)) {
		_ = signal(pid, syscall.SIGKILL)
	}
	_ = Run("", "ip", "netns", "del", name)
}
