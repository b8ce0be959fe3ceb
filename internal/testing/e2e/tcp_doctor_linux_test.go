// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"crypto/x509"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/server/seal"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
)

// A diagnosis is a failure at d3, with the cause that doctor must name.
type diagnosis struct {
	name string
	// before changes the cluster before its start, and after changes it once all daemons are connected.
	before, after func(*tcpCluster, *daemon)
	// there is a pattern for the output at d3, and elsewhere for the output at d1. Empty: the same.
	there, elsewhere string
	// never is a pattern of wrong causes.
	never string
	// works says that the daemons form one membership in spite of the failure. warns says that doctor exits with 0.
	works, warns bool
}

const (
	newConnections = `iifname "e0" tcp dport 4803 tcp flags & (syn|ack) == syn `
	stillWorks     = `.*The open connection still works`
	longLost       = `long packets between .*d3.* get lost, while TCP segments of 1168 bytes arrive\n  correct the MTU`
	ofNetwork      = `ufw|firewall|do not pass|cannot reach each other`
	longPackets    = `meta length > 1400 drop`
)

var diagnoses = []diagnosis{
	{name: "closed port", after: firewall(newConnections+"drop", "accept"), works: true,
		there: `connections of d1, d2 to d3 time out` + stillWorks},
	{name: "rejecting port", after: firewall(newConnections+"reject with tcp reset", "accept"), works: true,
		there: `the host of d3 refuses connections to TCP port 4803` + stillWorks},
	{name: "cut", after: func(c *tcpCluster, d *daemon) { c.net.split(d.i) },
		there: `connections of d3 to d1, d2 time out`, elsewhere: `connections of d1, d2 to d3 time out`},
	{name: "full proxy", before: proxyWith("maxconn 100\nlisten daemon", "maxconn 2\nlisten daemon\n  backlog 100"),
		works: true, there: `port 7000 of d3 accepts connections, but no daemon` + stillWorks + `.*\n.*probably full`},
	{name: "proxy without a target", before: proxyWith(":4803", ":4804"),
		there:     `d3 connects to d1, d2, but gets no answer, which needs a connection in the other direction`,
		elsewhere: `port 7000 of d3 accepts connections, but no daemon answers on them\n.*proxy's target`},
	{name: "stream to itself", before: misleadToItself, never: `set Advertise of d3`,
		there: `the connection of d3 to \S+ leads back to d3`, elsewhere: `"d3" answers at \S+ the address of d2`},
	{name: "other address", before: func(_ *tcpCluster, d *daemon) { d.advertise(d.addr() + ":4804") },
		there: `gets no answer.*\n.*check its Advertise`, elsewhere: `d3 announces the address \S+:4804`},
	{name: "one Advertise for all", before: shareAdvertise,
		there: `also announces \S+\n.*its own Advertise`},
	{name: "expired certificate", after: expireCertificate, works: true,
		there: `because of a certificate: .*expired.*` + stillWorks},
	{name: "certificate near its end", after: renewal(false, -99*time.Hour, time.Hour), works: true, warns: true,
		there: `d3: the peer certificate .* ends on`},
	{name: "renewal from the future", after: renewal(false, time.Hour, 900*time.Hour), works: true, warns: true,
		there: `d3: the files for PeerCertificate differ from the certificate in use`},
	{name: "renewal from an unknown authority", after: renewal(true, -time.Hour, 900*time.Hour), works: true,
		there: `d3: the files for PeerCertificate differ .*\n  get the certificate from an authority in PeerCA`},
	{name: "unknown authority", before: trustOnlyItself, there: `because of a certificate: .*unknown authority`},
	{name: "other name", before: takeOtherName, there: `because of a certificate: .*lacks the alternative name`},
	{name: "TLS at one end", before: func(_ *tcpCluster, d *daemon) { d.useKey(seal.Format(seal.Draw())) },
		there: `only one of .* has mutual TLS`},
	{name: "other key", before: useOtherKey, there: `have different cluster keys`},
	{name: "udp", before: func(_ *tcpCluster, d *daemon) { d.useTransport("udp") }, there: `Transport is udp at d3`},
	{name: "both", before: func(_ *tcpCluster, d *daemon) { d.useTransport("both") }, works: true, warns: true,
		there: `d3: Transport = both is only for a switch`},
	{name: "removed", before: useFile, after: removeFromFiles, never: ofNetwork + `|voters add d3`, warns: true,
		there: `d3 is kept out, because the file of d1, d2 does not list it`, elsewhere: `does not list daemon d3`},
	{name: "tunnel to it", before: tunnel(longPackets, "accept", true), after: sendLong,
		works: true, warns: true, there: longLost},
	{name: "tunnel from it", before: tunnel("accept", longPackets, true), after: sendLong,
		works: true, warns: true, there: longLost},
	{name: "tunnel to it without TLS", before: tunnel(longPackets, "accept", false), after: sendLong,
		works: true, warns: true, there: longLost},
	{name: "tunnel from it without TLS", before: tunnel("accept", longPackets, false), after: sendLong,
		works: true, warns: true, there: longLost},
}

// Doctor names the cause of each failure of TCP and mutual TLS, at the affected daemon and at another one.
func TestTCPDoctor(t *testing.T) {
	t.Parallel()
	for _, row := range diagnoses {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			c := newTCPCluster(t, 3)
			d1, d3 := c.daemons[0], c.daemons[2]
			if row.before != nil {
				row.before(c, d3)
			}
			if row.works || row.after != nil {
				c.started()
			}
			c.start(c.daemons...)
			if row.after != nil {
				row.after(c, d3)
			}
			if row.there != longLost {
				row.never = strings.TrimPrefix(row.never+"|long packets", "|")
			}
			row.check(d3, row.there, row.status(true))
			row.check(d1, cmp.Or(row.elsewhere, row.there), row.status(false))
			if row.works {
				c.flow(c.members, time.Minute)
			}
		})
	}
}

// status returns the exit status of doctor. A daemon that stays out always has a failure.
func (row *diagnosis) status(isAffected bool) int {
	if row.warns && (row.works || !isAffected) {
		return 0
	}
	return 1
}

// check repeats doctor until it names the cause, because the daemons need a moment to notice some failures.
func (row *diagnosis) check(d *daemon, pattern string, status int) {
	t := d.c.t
	t.Helper()
	var out string
	var code int
	for end := time.Now().Add(40 * time.Second); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
		out, code = d.ask("doctor")
		isWrong := row.never != "" && regexp.MustCompile(row.never).MatchString(out)
		if regexp.MustCompile(pattern).MatchString(out) && !isWrong && code == status {
			t.Logf("at %s:\n%s", d.name, out)
			return
		}
	}
	t.Errorf("at %s: status %d; want a match of %q, and none of %q, in\n%s", d.name, code, pattern, row.never, out)
}

// ask runs a command at the daemon's admin socket, and returns its output and exit status.
func (d *daemon) ask(args ...string) (string, int) {
	cmd := testcluster.Command(slices.Concat([]string{setup.binary}, args, []string{"--admin", d.path(".admin")}))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		d.c.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// statusText returns all fields of the status in one line.
func (d *daemon) statusText() string {
	return strings.Join(strings.Fields(d.tool("status", "-v")), " ")
}

func firewall(in, out string) func(*tcpCluster, *daemon) {
	return func(c *tcpCluster, d *daemon) { stage{cluster: c.cluster}.drop(d, in, out) }
}

func tunnel(in, out string, hasTLS bool) func(*tcpCluster, *daemon) {
	return func(c *tcpCluster, d *daemon) {
		key := seal.Format(seal.Draw())
		for _, d := range c.daemons {
			c.net.singleSegments(d.i)
			if !hasTLS {
				d.useKey(key)
			}
		}
		firewall(in, out)(c, d)
	}
}

// sendLong sends long messages until a daemon has limited its segments, and the ring is whole again.
func sendLong(c *tcpCluster, _ *daemon) {
	for _, m := range c.members {
		m.multicast(client.Agreed, 0, 5000, room)
	}
	c.until("status to name the size", func() bool {
		return slices.ContainsFunc(c.daemons, func(d *daemon) bool {
			return strings.Contains(d.statusText(), "; segments of 1168 bytes")
		})
	})
	c.settled(time.Minute)
}

// useKey replaces mutual TLS by a cluster key.
func (d *daemon) useKey(key string) {
	d.replaceFile(".cluster", []byte(key+"\n"))
	d.args = []string{"--transport", "tcp", "--cluster-key-file", d.path(".cluster")}
}

func useOtherKey(c *tcpCluster, d *daemon) {
	key := seal.Format(seal.Draw())
	for _, d := range c.daemons {
		d.useKey(key)
	}
	d.useKey(seal.Format(seal.Draw()))
}

func (d *daemon) advertise(address string) { d.args = append(d.args, "--advertise", address) }

func shareAdvertise(c *tcpCluster, _ *daemon) {
	for _, d := range c.daemons {
		d.advertise(c.daemons[0].addr() + ":4803")
	}
}

// editProxy restarts the daemon's proxy with a change in its file.
func (c *tcpCluster) editProxy(d *daemon, from, to string) {
	text, err := os.ReadFile(d.path(".haproxy"))
	c.net.check(err)
	c.proxies[d.i].Kill()
	d.replaceFile(".haproxy", []byte(strings.Replace(string(text), from, to, 1)))
	c.startProxy(d)
}

func proxyWith(from, to string) func(*tcpCluster, *daemon) {
	return func(c *tcpCluster, d *daemon) {
		c.addProxies()
		c.editProxy(d, from, to)
	}
}

// misleadToItself points the proxy of d2 at the daemon.
func misleadToItself(c *tcpCluster, d *daemon) {
	c.addProxies()
	c.editProxy(c.daemons[1], c.daemons[1].addr()+":4803", d.addr()+":4803")
}

func expireCertificate(c *tcpCluster, d *daemon) {
	end := time.Now().Add(6 * time.Second)
	d.certify(c.authority, end)
	d.ask("monitor", "reload")
	c.until("the log to name the expiry", func() bool { return d.said("the certificate expired on") })
	if out, code := d.ask("status", "--check"); code != 1 {
		c.t.Errorf("status --check ends with %d:\n%s", code, out)
	}
}

// renewal installs a certificate whose validity is relative to the present.
func renewal(isForeign bool, begin, end time.Duration) func(*tcpCluster, *daemon) {
	return func(c *tcpCluster, d *daemon) {
		authority := c.authority
		if isForeign {
			authority = testcert.New(c.t)
		}
		d.install(authority.Sign(func(c *x509.Certificate) {
			c.DNSNames = []string{peerName}
			c.NotBefore, c.NotAfter = time.Now().Add(begin), time.Now().Add(end)
		}))
	}
}

func (d *daemon) install(pair testcert.Pair) {
	d.replaceFile(".key", pair.Key)
	d.replaceFile(".crt", pair.Cert)
}

func trustOnlyItself(c *tcpCluster, d *daemon) {
	other := testcert.New(c.t)
	d.replaceFile(".ca", other.PEM)
	d.certify(other, time.Now().Add(900*time.Hour))
}

func takeOtherName(c *tcpCluster, d *daemon) {
	const name = "other.example"
	d.install(c.authority.Sign(func(c *x509.Certificate) { c.DNSNames = []string{name} }))
	d.args[slices.Index(d.args, peerName)] = name
}

// list writes a file for the daemon with these daemons.
func (d *daemon) list(daemons []*daemon) {
	d.conf = d.path(".conf")
	d.replaceFile(".conf", []byte(unicast(daemons)))
}

func useFile(c *tcpCluster, _ *daemon) {
	for _, d := range c.daemons {
		d.env = nil // the voters follow the file
		d.list(c.daemons)
	}
}

// removeFromFiles restarts the other daemons, so that they never tell the removed one how their files differ.
func removeFromFiles(c *tcpCluster, removed *daemon) {
	c.until("the removal of the voter", func() bool {
		c.daemons[0].ask("data", "voters", "remove", removed.name)
		return strings.Contains(removed.statusText(), "voters add "+removed.name)
	})
	for _, d := range c.daemons[:2] {
		d.kill()
		d.list(c.daemons[:2])
		d.start()
	}
	c.until("status to name the removal", func() bool {
		text := removed.statusText()
		return strings.Contains(text, "was removed, stop it") && !strings.Contains(text, "test the network")
	})
}

// The new connections of doctor leave the streams to a released daemon alone, with mutual TLS and with a key.
func TestTCPDoctorBesideRelease(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", seal.Format(seal.Draw())} {
		c := newTCPCluster(t, 3)
		for _, d := range c.daemons {
			if key != "" {
				d.useKey(key)
			}
		}
		c.daemons[2].bin = previous(t)
		c.started()
		dials := func() string {
			return regexp.MustCompile(`d3 at \S+ up, dials \d+`).FindString(c.daemons[0].statusText())
		}
		before := dials()
		new(diagnosis).check(c.daemons[0], `(?m)^d1 +d3 .* ok$`, 0)
		c.flow(c.members, time.Minute)
		if after := dials(); before == "" || after != before {
			t.Errorf("before doctor: %q; after it: %q", before, after)
		}
	}
}

// A cluster with short messages works behind a tunnel. The long answers to doctor must not split it.
func TestTCPDoctorKeepsMembership(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 3)
	c.started()
	c.flow(c.members, time.Minute)
	d1 := c.daemons[0]
	for _, d := range c.daemons {
		c.net.singleSegments(d.i)
	}
	firewall(longPackets, longPackets)(c, c.daemons[2])
	before := strings.Count(d1.logged(), "membership changed")
	out, code := d1.ask("doctor")
	if code != 0 || !regexp.MustCompile(longLost).MatchString(out) {
		t.Errorf("status %d:\n%s", code, out)
	}
	c.flow(c.members, time.Minute)
	if before == 0 || strings.Count(d1.logged(), "membership changed") != before {
		t.Errorf("doctor has changed the membership:\n%s", d1.logged())
	}
}
