// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
)

const (
	onTCP  = "Transport = tcp\n"
	onBoth = "Transport = both\n"
)

// TestMain lets more tests run at a time than there are processors, because measurements mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // "go test -parallel" takes precedence
	m.Run()
}

// aboutUDP matches the texts that make no sense on TCP.
var aboutUDP = regexp.MustCompile(`PACKET|MTU|buffer|multicast|proto udp|UDP port`)

// site is a file with daemons on loopback.
type site struct {
	t     *testing.T
	text  string
	addrs map[string]netip.AddrPort
}

func newSite(t *testing.T, names ...string) *site {
	s := &site{t: t, addrs: map[string]netip.AddrPort{}}
	for _, name := range names {
		s.addrs[name] = testport.Addr(t)
		s.text += fmt.Sprintf("Spread_Segment unicast:%d { %s 127.0.0.1 }\n", s.addrs[name].Port(), name)
	}
	return s
}

func (s *site) config(settings string) config.Config {
	s.t.Helper()
	c, err := config.Parse("test.conf", []byte(s.text+settings))
	if err != nil {
		s.t.Fatal(err)
	}
	c.Local.UnixSockets = []string{}
	return c
}

func (s *site) start(name, settings string) *setup.Daemon {
	s.t.Helper()
	c := s.config(settings)
	c.Local.Listen = []string{s.addrs[name].String()}
	return testrig.OnSockets(s.t).Serve(c, c.Index(name), nil)
}

// impersonate lets another program answer at the TCP port of a daemon.
func (s *site) impersonate(name string) {
	l, err := net.Listen("tcp", s.addrs[name].String())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			fmt.Fprint(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
			c.Close()
		}
	}()
}

// listenUDP takes the UDP port of a daemon, and never answers.
func (s *site) listenUDP(name string) *net.UDPConn {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.addrs[name]))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

// mutualTLS returns the settings of a daemon with a certificate of an authority.
func mutualTLS(t *testing.T, ca *testcert.Authority, edit func(*x509.Certificate)) string {
	dir := t.TempDir()
	cert, key := ca.Sign(edit).Files(t, dir, "peer")
	return fmt.Sprintf("PeerCA = %q\nPeerCertificate = %q\nPeerKey = %q\nPeerName = localhost\n",
		ca.File(dir), cert, key)
}

// measure returns what Running would get from a daemon.
func measure(t *testing.T, d *setup.Daemon) []Daemon {
	paths, err := d.MeasurePaths(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	status, err := d.Control().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	status.Host.Starved, status.Host.Slowdown = false, 1 // a busy machine must not change the advice
	return []Daemon{{Name: status.Name, Paths: paths, status: &status}}
}

// expect checks the line to each daemon for parts of its verdict, text and advice, and returns the whole output.
func expect(t *testing.T, daemons []Daemon, want map[string]string) string {
	t.Helper()
	got := map[string]string{}
	for _, l := range Judge(daemons) {
		if l.From == daemons[0].Name {
			got[l.To] = l.Verdict + ": " + l.Text + ". " + l.Next
		}
	}
	for to, parts := range want {
		for part := range strings.SplitSeq(parts, "|") {
			if !strings.Contains(got[to], part) {
				t.Errorf("the line to %s lacks %q: %s", to, part, got[to])
			}
		}
	}
	var out strings.Builder
	_ = Write(&out, daemons, Text)
	return out.String()
}

// A daemon on TCP tells the causes apart, before and after its start, and sends no UDP packet.
func TestCausesOnTCP(t *testing.T) {
	t.Parallel()
	s := newSite(t, "a", "good", "stopped", "web", "foreign", "plain", "old", "moved")
	ca := testcert.New(t)
	trusted := onTCP + mutualTLS(t, ca, nil)
	s.start("good", trusted)
	s.impersonate("web")
	s.start("foreign", onTCP+mutualTLS(t, testcert.New(t), nil))
	s.start("plain", onTCP)
	elsewhere := testport.Addr(t)
	s.start("moved", trusted+fmt.Sprintf("Advertise = %q\n", elsewhere))
	alone := &site{t: t, addrs: s.addrs} // so that the only daemon on UDP sends nothing
	alone.text = fmt.Sprintf("Spread_Segment unicast:%d { old 127.0.0.1 }\n", s.addrs["old"].Port())
	alone.start("old", "")
	udp := s.listenUDP("stopped")
	want := map[string]string{
		"good":    "ok: ",
		"stopped": "failure|refuses connections|start the daemon",
		"web":     "failure|no daemon answers|proxy",
		"foreign": "failure|because of a certificate|unknown authority|PeerCA",
		"plain":   "failure|only one of a and plain has mutual TLS|at all daemons or at none",
		"old":     "failure|Transport is udp at old|same Transport",
		"moved":   "announces the address " + elsewhere.String() + "|Advertise",
	}
	c := s.config(trusted)
	before, err := Before(t.Context(), &c, 0)
	if err != nil {
		t.Fatal(err)
	}
	out := expect(t, before, want)
	out += expect(t, measure(t, s.start("a", trusted)), want)
	if word := aboutUDP.FindString(out); word != "" {
		t.Errorf("the output on TCP has %q", word)
	}
	if _, err := Before(t.Context(), &c, 0); err == nil {
		t.Error("the daemon runs, and there was no error")
	}
	_ = udp.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	if n, from, err := udp.ReadFrom(make([]byte, 1)); !os.IsTimeout(err) {
		t.Errorf("a UDP packet: %d bytes from %v, %v", n, from, err)
	}
}

// dialer returns a function that connects to a listener after a delay.
func dialer(l *testport.Listener, delay time.Duration) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, _ string) (net.Conn, error) {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		return l.Dial(ctx, "", "")
	}
}

// Pings do not count as lost if they precede the stream of either direction.
func TestLateStream(t *testing.T) {
	const late = ping.Counted * ping.Interval / 2
	for _, delays := range [][2]time.Duration{{late, 0}, {0, late}} {
		synctest.Test(t, func(t *testing.T) {
			s := &site{t: t, text: "Spread_Segment unicast:1 { a 10.0.0.1 }\nSpread_Segment unicast:2 { b 10.0.0.2 }\n"}
			rig, c := testrig.New(t), s.config(onTCP)
			c.Local.Listen = []string{}
			ports := [2]*testport.Listener{testport.InMemory(&net.TCPAddr{}), testport.InMemory(&net.TCPAddr{})}
			start := func(i int) *setup.Daemon {
				return rig.Serve(c, i, nil, func(cfg *setup.Config) {
					cfg.Streams.Listener, cfg.Streams.Dial = ports[i], dialer(ports[1-i], delays[i])
				})
			}
			start(1)
			expect(t, measure(t, start(0)), map[string]string{"b": "ok: "})
		})
	}
}

// beforeAndAfter runs a test with the measurements of daemon a before its start, and at the same time with those after
// it. Each gets its own site, because the time goes by in waiting.
func beforeAndAfter(t *testing.T, test func(t *testing.T, look func(s *site, settings string) []Daemon)) {
	t.Parallel()
	t.Run("before", func(t *testing.T) {
		t.Parallel()
		test(t, func(s *site, settings string) []Daemon {
			daemons, err := Before(t.Context(), new(s.config(settings)), 0)
			if err != nil {
				t.Fatal(err)
			}
			return daemons
		})
	})
	t.Run("after", func(t *testing.T) {
		t.Parallel()
		test(t, func(s *site, settings string) []Daemon { return measure(t, s.start("a", settings)) })
	})
}

// A daemon on UDP names the setting where TCP gets further than UDP.
func TestSilentUDP(t *testing.T) {
	beforeAndAfter(t, func(t *testing.T, look func(*site, string) []Daemon) {
		s := newSite(t, "a", "tcp", "tls", "open", "closed")
		s.start("tcp", onTCP)
		s.start("tls", onTCP+mutualTLS(t, testcert.New(t), nil))
		s.listenUDP("open")
		s.impersonate("open")
		s.listenUDP("closed")
		expect(t, look(s, ""), map[string]string{
			"tcp":    "failure|Transport is udp at a, but tcp answers only on TCP|same Transport",
			"tls":    "failure|but tls answers only on TCP",
			"open":   "failure|no answer from open|set Transport = tcp",
			"closed": "failure|no answer from closed|set Transport = tcp",
		})
	})
}

// During a switch, doctor warns of the setting, and of each daemon that has no stream yet.
func TestDuringSwitch(t *testing.T) {
	beforeAndAfter(t, func(t *testing.T, look func(*site, string) []Daemon) {
		s := newSite(t, "a", "udp", "tcp")
		s.start("udp", "")
		s.start("tcp", onTCP)
		want := map[string]string{"udp": "warning|Transport is udp at udp|do not switch it to tcp yet", "tcp": "ok: "}
		if out := expect(t, look(s, onBoth), want); !strings.Contains(out, "a: Transport = both is only for a switch") {
			t.Errorf("no warning about the setting:\n%s", out)
		}
	})
}

// These causes need a firewall.
func TestJudgeStreams(t *testing.T) {
	dialed := func(transport, fault string) func(*ping.Path) {
		return silent(func(p *ping.Path) { p.Transport, p.TCP = transport, &ping.Dial{Fault: fault, Error: "why"} })
	}
	up := dialed(ping.OnlyTCP, "")
	for _, c := range []struct {
		to, back func(*ping.Path) // nil: d2 has measured nothing
		want     string
	}{
		{dialed(ping.OnlyTCP, ping.DialSilent), nil, "failure|of d1 to d2 time out|proto tcp to any port 4803"},
		{dialed(ping.OnlyTCP, ping.DialUnreachable), nil, "failure|cannot connect to d2: why|ping -c 3 10.0.0.2"},
		{up, dialed(ping.OnlyTCP, ping.DialSilent), "failure|of d2 to d1 time out"},
		{up, nil, "failure|a connection in the other direction"},
		{func(p *ping.Path) { up(p); p.Ignored = "key" }, nil, "failure|different cluster keys"},
	} {
		daemons := []Daemon{{Name: "d1", Paths: []ping.Path{path("d2", c.to)}}, {Name: "d2"}}
		if c.back != nil {
			daemons[1].Paths = []ping.Path{path("d1", c.back)}
		}
		if word := aboutUDP.FindString(expect(t, daemons, map[string]string{"d2": c.want})); word != "" {
			t.Errorf("the output on TCP has %q", word)
		}
	}
	for _, change := range []func(*ping.Path){
		dialed("", ping.DialSilent),
		func(p *ping.Path) { dialed("", ping.DialRefused)(p); p.Fault = "refused" },
	} {
		daemons := []Daemon{{Name: "d1", Paths: []ping.Path{path("d2", change)}}}
		out := expect(t, daemons, map[string]string{"d2": "failure"})
		if strings.Contains(out, "Transport") {
			t.Error("TCP fails as UDP does, but the advice names Transport")
		}
	}
}

// The end of the peer certificate follows a renewal, and the end of PeerCA counts, too.
func TestPeerCertificateEnds(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	s := newSite(t, "a")
	c := s.config(onTCP + mutualTLS(t, ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(10 * time.Minute) }))
	c.Local.Listen = []string{"127.0.0.1:0"}
	d := testrig.OnSockets(t).Serve(c, 0, nil, func(cfg *setup.Config) {
		cfg.Reread = func(context.Context) (config.Config, error) { return c, nil }
	})
	var status api.Status
	findings := func(now time.Time) string {
		status, _ = d.Control().Status(t.Context())
		return fmt.Sprint(JudgeHosts([]Daemon{{Name: "a", status: &status}}, now, Text))
	}
	if got := findings(time.Now()); !strings.Contains(got, "the peer certificate") {
		t.Errorf("no finding about the certificate: %s", got)
	}
	outlastsAuthority := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(9000 * time.Hour) }
	ca.Sign(outlastsAuthority).Files(t, filepath.Dir(c.Peering.CertFile), "peer")
	testwait.Until(t, func() bool { return !strings.Contains(findings(time.Now()), "certificate") }, "the renewal")
	if got := findings(status.PeerTLS.Expires); !strings.Contains(got, `authority "CN=test authority" ends`) {
		t.Errorf("no finding about the authority: %s", got)
	}
}
