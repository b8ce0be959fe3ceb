// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcluster"
)

// probeNamespaces says why there can be no namespaces; containers often forbid them.
func probeNamespaces() string {
	for _, tool := range []string{"ip", "tc", "bridge"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "no program " + tool + " (apt-get install iproute2)"
		}
	}
	n, err := testcluster.NewNetwork(1)
	if err == nil {
		defer n.Remove()
		err = n.Connect()
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// network is a switch with one cable to each daemon's namespace. The switch has two bridges, and a partition moves
// ports to the second one. Daemons count from 0.
type network struct {
	*testcluster.Network
	t  *testing.T
	sw string // namespace of the bridges

	addrs []string // of the daemons, where they are not all in one network
}

func (n *network) ns(i int) string { return n.Hosts[i] }
func (n *network) addr(i int) string {
	if n.addrs != nil {
		return n.addrs[i]
	}
	return testcluster.Address(i)
}
func port(i int) string { return testcluster.Port(i) }

// newNamespaces creates a network without cables.
func newNamespaces(t *testing.T, daemons int) *network {
	n, err := testcluster.NewNetwork(daemons)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Remove)
	return &network{Network: n, t: t, sw: n.Switch}
}

// newNetwork creates the namespaces and cables.
func newNetwork(t *testing.T, daemons int) *network {
	n := newNamespaces(t, daemons)
	n.check(n.Connect())
	n.check(n.Bridge("br1"))
	n.check(testcluster.IP(n.sw, "link add null0 type veth peer name null1\nlink set null0 up\nlink set null1 up\n"))
	for i := range daemons {
		n.must("", "tc", "-n", n.sw, "qdisc", "add", "dev", port(i), "clsact")
	}
	return n
}

func (n *network) must(stdin string, args ...string) {
	n.t.Helper()
	n.check(testcluster.Run(stdin, args...))
}

func (n *network) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// cable pulls a daemon's cable out of the switch or puts it back.
func (n *network) cable(i int, in bool) {
	n.t.Helper()
	state := "down"
	if in {
		state = "up"
	}
	n.must("", "ip", "-n", n.sw, "link", "set", port(i), state)
}

// split puts the daemons of the list on the other bridge and all others on the first one; an empty list heals.
func (n *network) split(other ...int) {
	n.t.Helper()
	var b strings.Builder
	for i := range n.Hosts {
		br := 0
		if slices.Contains(other, i) {
			br = 1
		}
		fmt.Fprintf(&b, "link set %s master br%d\n", port(i), br)
	}
	n.must(b.String(), "ip", "-n", n.sw, "-batch", "-")
}

// cut loses everything that from sends to to; the other direction stays. The frames go to a cable that ends nowhere.
func (n *network) cut(from, to int) {
	n.t.Helper()
	n.must("", "tc", "-n", n.sw, "filter", "add", "dev", port(to), "egress", "protocol", "ip", "prio", strconv.Itoa(from+1),
		"u32", "match", "ip", "src", n.addr(from)+"/32", "action", "mirred", "egress", "redirect", "dev", "null0")
}

// mend ends a cut.
func (n *network) mend(from, to int) {
	n.t.Helper()
	n.must("", "tc", "-n", n.sw, "filter", "del", "dev", port(to), "egress", "protocol", "ip", "prio", strconv.Itoa(from+1))
}

// strangers prevents the daemons of the list from reaching each other, while all others reach all: connectivity that is
// symmetric but not transitive.
func (n *network) strangers(on bool, who ...int) {
	n.t.Helper()
	state := "off"
	if on {
		state = "on"
	}
	for _, i := range who {
		n.must("", "bridge", "-n", n.sw, "link", "set", "dev", port(i), "isolated", state)
	}
}

// dialer opens connections from a host.
func (n *network) dialer(host int) client.DialFunc {
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = testcluster.Inside(n.ns(host), func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
}

// web returns an HTTP client on a host. It keeps no connections.
func (n *network) web(host int, timeout time.Duration) *http.Client {
	transport := &http.Transport{DialContext: n.dialer(host), DisableKeepAlives: true}
	return &http.Client{Timeout: timeout, Transport: transport}
}
