// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
)

// peerName is the name in the certificates of all daemons.
const peerName = "daemons.example"

// tcpCluster is a cluster in namespaces whose daemons talk over TCP with mutual TLS. The first three daemons vote.
type tcpCluster struct {
	*cluster
	authority *testcert.Authority
	proxies   []*testcluster.Process // by daemon; nil: the daemons connect directly
}

// newTCPCluster makes the network and the certificates, and starts nothing.
func newTCPCluster(t *testing.T, daemons int) *tcpCluster {
	t.Helper()
	cables(t)
	c := &tcpCluster{cluster: newCluster(t, daemons), authority: testcert.New(t)}
	for _, d := range c.daemons {
		d.env = []string{"EVENSONG_DATA_VOTERS=d1,d2,d3"}
		d.stateInMemory()
		d.replaceFile(".ca", c.authority.PEM)
		d.certify(c.authority, time.Now().Add(900*time.Hour))
		d.useTransport("tcp")
	}
	return c
}

// directAndProxied runs a test with three daemons that connect directly, and with three behind proxies.
func directAndProxied(t *testing.T, test func(*testing.T, *tcpCluster)) {
	t.Run("direct", func(t *testing.T) {
		t.Parallel()
		test(t, newTCPCluster(t, 3))
	})
	t.Run("haproxy", func(t *testing.T) {
		t.Parallel()
		c := newTCPCluster(t, 3)
		c.addProxies()
		test(t, c)
	})
}

// useTransport sets the flags of the daemon's next start. All transports but udp have mutual TLS.
func (d *daemon) useTransport(transport string) {
	d.args = nil
	if transport != "udp" {
		d.args = []string{"--transport", transport, "--peer-name", peerName,
			"--peer-ca", d.path(".ca"), "--peer-certificate", d.path(".crt"), "--peer-key", d.path(".key")}
	}
}

// certify gives the daemon a new key, and a certificate for it.
func (d *daemon) certify(authority *testcert.Authority, expiry time.Time) {
	pair := authority.Sign(func(c *x509.Certificate) {
		c.DNSNames, c.IPAddresses = []string{peerName}, nil
		c.NotAfter = expiry
	})
	d.install(pair)
}

// replaceFile replaces a file of the daemon atomically.
func (d *daemon) replaceFile(suffix string, content []byte) {
	d.c.t.Helper()
	d.c.net.check(os.WriteFile(d.path(".next"), content, 0o600))
	d.c.net.check(os.Rename(d.path(".next"), d.path(suffix)))
}

const proxyConfig = `global
  nbthread 1
  maxconn 100
listen daemon
  mode tcp
  timeout connect 1s
  timeout client 1m
  timeout server 1m
  retries 0
  bind %s
  server daemon %s
`

// addProxies starts haproxy on each host. The daemons know only the ports of the proxies.
func (c *tcpCluster) addProxies() {
	if _, err := exec.LookPath("haproxy"); err != nil {
		c.t.Skip("NOT RUN: no program haproxy (apt-get install haproxy)")
	}
	c.proxies = make([]*testcluster.Process, len(c.daemons))
	for _, d := range c.daemons {
		d.port = 7000
		front, back := fmt.Sprint(d.addr(), ":", d.port), d.addr()+":4803"
		d.args = append(d.args, "--advertise", front, "--bind", back, "--listen", back)
		d.replaceFile(".haproxy", fmt.Appendf(nil, proxyConfig, front, back))
		c.startProxy(d)
	}
}

func (c *tcpCluster) startProxy(d *daemon) {
	line := c.net.In(d.i, "haproxy", "-db", "-f", d.path(".haproxy"))
	c.proxies[d.i] = testcluster.Launch(c.t, testcluster.Command(line))
}

// dropUDP makes all hosts drop UDP. The function that it returns ends that, and checks that no host has sent any.
func (c *tcpCluster) dropUDP() (check func()) {
	for _, d := range c.daemons {
		stage{cluster: c.cluster}.drop(d, udpLost, "meta l4proto udp counter drop")
	}
	return func() {
		c.t.Helper()
		for _, d := range c.daemons {
			if n := d.countedPackets(); n != "0" {
				c.t.Errorf("%s has sent %s UDP packets", d.name, n)
			}
		}
		c.proveCounter()
		for _, d := range c.daemons {
			c.net.must("", c.net.In(d.i, "nft", "flush", "ruleset")...)
		}
	}
}

// proveCounter checks that the counter of dropUDP notices a datagram.
func (c *tcpCluster) proveCounter() {
	d := c.daemons[0]
	conn, err := c.net.dialer(d.i)(c.t.Context(), "udp", c.daemons[1].addr()+":4803")
	c.net.check(err)
	_, _ = conn.Write([]byte{0}) // the rule refuses it
	c.net.check(conn.Close())
	if d.countedPackets() == "0" {
		c.t.Error("the counter misses UDP packets")
	}
}

// countedPackets returns the value of the only counter of nft on the daemon's host.
func (d *daemon) countedPackets() string {
	rules, err := testcluster.Command(d.c.net.In(d.i, "nft", "list", "ruleset")).CombinedOutput()
	match := regexp.MustCompile(`counter packets (\d+)`).FindSubmatch(rules)
	if match == nil {
		d.c.t.Fatalf("%s has no counter: %v\n%s", d.name, err, rules)
	}
	return string(match[1])
}

// viewChanges returns the most changes of the membership that a running daemon has logged after a time.
func (c *cluster) viewChanges(since time.Time) (most int) {
	for _, d := range c.daemons {
		n, _ := d.installed(since)
		most = max(most, n)
	}
	return most
}

// wantViewChanges checks that the membership has changed at most so often after a time.
func (c *cluster) wantViewChanges(since time.Time, most int) {
	c.t.Helper()
	if n := c.viewChanges(since); n > most {
		c.logTails()
		c.t.Errorf("%d view changes, want at most %d; stalls: %v", n, most, c.stalls(since))
	}
}
