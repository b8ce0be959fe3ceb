// SPDX-License-Identifier: Apache-2.0

package test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	dns "golang.org/x/net/dns/dnsmessage"

	"evensong/internal/testing/testcluster"
)

// ip runs commands of the program ip, in a network namespace or, without a name, in that of the tests.
func ip(namespace string, lines ...string) error {
	script := strings.Join(lines, "\n")
	if namespace == "" {
		return testcluster.Run(script, "ip", "-batch", "-")
	}
	return testcluster.IP(namespace, script)
}

var networks atomic.Int32

// network is a bridge with a name server. The tests reach it, and nothing else does.
type network struct {
	t        *testing.T
	number   int32
	gateway  string // address of the name server
	resolver string // further lines of resolv.conf
	plugged  int

	mu    sync.Mutex
	names map[string][]string // addresses by host name, with the last dot
}

func newNetwork(t *testing.T, resolver string) *network {
	n := &network{t: t, number: networks.Add(1), resolver: resolver, names: map[string][]string{}}
	n.gateway = fmt.Sprintf("10.%d.0.1", n.number)
	bridge := fmt.Sprint("br", n.number)
	// Without a fixed address, a bridge takes that of a port, and loses it with that port.
	check(t, ip("", fmt.Sprintf("link add %s address 02:00:00:00:00:%02x type bridge", bridge, n.number),
		"addr add "+n.gateway+"/16 dev "+bridge, "link set "+bridge+" up"))
	conn, err := net.ListenPacket("udp", n.gateway+":53")
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	go n.answer(conn)
	return n
}

// plug creates a network namespace with a new address, which is also its name. As on the nodes of Kubernetes, the
// addresses differ in their third byte.
func (n *network) plug() string {
	n.t.Helper()
	n.plugged++
	addr := fmt.Sprintf("10.%d.%d.%d", n.number, n.plugged%200+1, n.plugged/200+2)
	port := fmt.Sprintf("p%d-%d", n.number, n.plugged)
	check(n.t, ip("", "netns add "+addr, "link add "+port+" type veth peer name eth0 netns "+addr,
		fmt.Sprintf("link set %s master br%d up", port, n.number)))
	check(n.t, ip(addr, "link set lo up", "addr add "+addr+"/16 dev eth0", "link set eth0 up"))
	return addr
}

// publish sets the addresses of a host name.
func (n *network) publish(name string, addrs []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name+"."] = addrs
}

// answer serves the names until conn is closed.
func (n *network) answer(conn net.PacketConn) {
	for b := make([]byte, 1500); ; {
		size, from, err := conn.ReadFrom(b)
		if err != nil {
			return
		}
		var m dns.Message
		if m.Unpack(b[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		n.mu.Lock()
		addrs := n.names[q.Name.String()]
		n.mu.Unlock()
		m.Response, m.Authoritative, m.Additionals = true, true, nil
		if len(addrs) == 0 {
			m.RCode = dns.RCodeNameError
		}
		for _, a := range addrs {
			if q.Type == dns.TypeA {
				m.Answers = append(m.Answers, dns.Resource{Header: dns.ResourceHeader{Name: q.Name, Class: q.Class},
					Body: &dns.AResource{A: netip.MustParseAddr(a).As4()}})
			}
		}
		if out, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(out, from) // the resolver asks again
		}
	}
}
