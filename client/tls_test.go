// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/proto/session"
	"evensong/internal/server/host"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// TestTLS: a session over TLS works like any other, in both client protocols.
func TestTLS(t *testing.T) {
	ca := testcert.New(t)
	pair := ca.Sign(nil)
	addr := testdaemon.Listening(t, daemon.Config{TLS: &tls.Config{Certificates: []tls.Certificate{pair.TLS}}})
	_, port, _ := net.SplitHostPort(addr)
	trust := client.WithTLS(&tls.Config{RootCAs: ca.Pool})
	var cs []*client.Conn
	for i, a := range []string{"evensongs://" + addr, addr, port + "@localhost", "evensong://" + addr, "evensongs://" + port + "@localhost"} {
		c := dialDaemon(t, a, string(rune('a'+i)), trust)
		if err := c.Join(within(t), "g"); err != nil {
			t.Fatal(err)
		}
		nextOf[*client.View](t, c)
		for _, o := range cs {
			nextOf[*client.View](t, o)
		}
		cs = append(cs, c)
	}
	plain := dialDaemon(t, addr, "plain") // the same port
	if s, ok := cs[0].Session(); !ok || s.Daemon != "d" {
		t.Errorf("session %v, %v: evensongs:// is the Evensong protocol", s, ok)
	}
	for _, n := range []int{0, 1, 100000} {
		want := bytes.Repeat([]byte{'x'}, n)
		if err := plain.Multicast(within(t), client.Agreed, 1, want, "g"); err != nil {
			t.Fatal(err)
		}
		for i, c := range cs {
			if m := nextOf[*client.Message](t, c); m.Sender != "#plain#d" || !bytes.Equal(m.Data, want) {
				t.Errorf("session %d got %d bytes of %d from %s", i, len(m.Data), n, m.Sender)
			}
		}
	}
	if err := cs[0].Multicast(within(t), client.Safe, 1, []byte("last words"), "g"); err != nil {
		t.Fatal(err)
	}
	if err := cs[0].Close(); err != nil {
		t.Error(err)
	}
	if m := nextOf[*client.Message](t, cs[1]); string(m.Data) != "last words" {
		t.Errorf("got %v", m)
	}
	if v := nextOf[*client.View](t, cs[1]); v.Cause != client.CausedByDisconnect {
		t.Errorf("got %v", v)
	}
}

// startPatientDaemon starts a daemon that gives clients an hour for their handshakes. It heeds only the settings of TLS
// and MaxSessions.
func startPatientDaemon(t testing.TB, cfg daemon.Config) string {
	t.Helper()
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	machine := node.Config{
		Me: evs.ProcID{Name: "d"}, Cluster: t.Name(), MaxSessions: cfg.MaxSessions,
		Session: session.Config{TLSRequired: cfg.TLSRequired, ConnectTimeout: time.Hour, AuthTimeout: time.Hour},
	}
	shell := host.Config{Listen: []netip.AddrPort{loopback}, TLS: cfg.TLS, MaxSessions: cfg.MaxSessions}
	shell.Transport.Bind = loopback
	shell.Slack = testwait.Slack
	h, err := host.Start(shell, func(b host.Boot) (host.Machine, error) {
		machine.Me.Inc = b.Incarnation
		return node.New(machine, b.Rand, 0)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h.ListenAddrs()[0].String()
}

// TestTLSErrors: each error names the problem and the solution. It comes at once: a refusal that waits for a timeout of
// the patient daemon or of the client does not come within the test.
func TestTLSErrors(t *testing.T) {
	t.Run("usual", func(t *testing.T) { testTLSErrors(t, testdaemon.Listening) })
	t.Run("patient", func(t *testing.T) { testTLSErrors(t, startPatientDaemon) })
}

func testTLSErrors(t *testing.T, startWith func(testing.TB, daemon.Config) string) {
	ca, other := testcert.New(t), testcert.New(t)
	pair := func(edit func(*x509.Certificate)) *tls.Config {
		return &tls.Config{Certificates: []tls.Certificate{ca.Sign(edit).TLS}, ClientCAs: ca.Pool}
	}
	good, wanting := pair(nil), pair(nil)
	wanting.ClientAuth = tls.RequireAndVerifyClientCert
	start := func(cfg daemon.Config) string { return startWith(t, cfg) }
	fine, required, picky, plain := start(daemon.Config{TLS: good}), start(daemon.Config{TLS: good, TLSRequired: true}), start(daemon.Config{TLS: wanting}), start(daemon.Config{})
	expired := start(daemon.Config{TLS: pair(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })})
	elsewhere := start(daemon.Config{TLS: pair(func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = []string{"db1.example.org"}, nil })})
	full := start(daemon.Config{TLS: good, MaxSessions: 1})
	dialDaemon(t, full, "first")
	echo := testport.Listen(t)
	go func() {
		for {
			c, err := echo.Accept()
			if err != nil {
				return
			}
			c.Write([]byte("220 this is no daemon\r\n"))
			c.Close()
		}
	}()

	trust := client.WithTLS(&tls.Config{RootCAs: ca.Pool})
	with := func(p testcert.Pair) client.Option {
		return client.WithTLS(&tls.Config{RootCAs: ca.Pool, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &p.TLS, nil }})
	}
	for _, tc := range []struct {
		what, addr string
		opts       []client.Option
		code       error
		want       string
	}{
		{"nobody trusted", fine, []client.Option{client.WithTLS(nil)}, client.ErrAuth, "add that authority to RootCAs in the tls.Config for WithTLS"},
		{"another trusted", fine, []client.Option{client.WithTLS(&tls.Config{RootCAs: other.Pool})}, client.ErrAuth, "an unknown authority has signed the daemon's certificate"},
		{"another name", elsewhere, []client.Option{trust}, client.ErrAuth, "the daemon's certificate is for db1.example.org, not for 127.0.0.1; dial a name in the certificate"},
		{"expired", expired, []client.Option{trust}, client.ErrAuth, "the daemon's certificate has expired or is not valid yet"},
		{"no certificate there", plain, []client.Option{trust}, client.ErrConnectionClosed, "the daemon does not offer TLS; dial without TLS, or set TLSCertificate and TLSKey at the daemon"},
		{"no daemon", echo.Addr().String(), []client.Option{trust}, client.ErrConnectionClosed, "the server does not speak TLS"},
		{"no certificate here", picky, []client.Option{trust}, client.ErrAuth, "the daemon requires a client certificate; set Certificates in the tls.Config for WithTLS"},
		{"stranger's certificate", picky, []client.Option{with(other.Named("mallory"))}, client.ErrAuth, "the daemon rejected this program's certificate; it must be valid, for use by clients, and signed by an authority in the daemon's TLSClientCA"},
		{"full", full, []client.Option{trust}, client.ErrQuota, "refused by the daemon"},
		{"plain", required, nil, client.ErrAuth, "TLS"},
	} {
		for _, scheme := range []string{"", "evensong://"} {
			ctx := within(t)
			opts := append(tc.opts, client.WithName("x"), client.WithConnectTimeout(time.Hour),
				client.WithCloseTimeout(time.Hour))
			c, err := client.Dial(ctx, scheme+tc.addr, opts...)
			if ctx.Err() != nil {
				t.Fatalf("%s: %sthe refusal waits for a timeout: %v", tc.what, scheme, err)
			}
			if err == nil {
				t.Errorf("%s: %sconnected", tc.what, scheme)
				c.Close()
				continue
			}
			if !errors.Is(err, tc.code) || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: %sgot %v; want %v with %q", tc.what, scheme, err, tc.code, tc.want)
			}
		}
	}
	if _, err := client.Dial(within(t), "evensong://"+required); err == nil || !strings.Contains(err.Error(), "use TLS with evensongs://") {
		t.Errorf("plain, Evensong protocol: %v", err)
	}
	if _, err := client.Dial(within(t), "evensongs://4803"); !errors.Is(err, client.ErrIllegalAddress) || !strings.Contains(err.Error(), "does not work over the Unix socket /tmp/4803") {
		t.Errorf("Unix socket: %v", err)
	}
	if _, err := daemon.Start(t.Context(), daemon.Config{TLSRequired: true}); !errors.Is(err, daemon.ErrConfig) {
		t.Errorf("TLSRequired without TLS: %v", err)
	}
	if _, err := daemon.Start(t.Context(), daemon.Config{TLS: &tls.Config{ClientCAs: ca.Pool}}); !errors.Is(err, daemon.ErrConfig) || !strings.Contains(err.Error(), "TLS has no certificate") {
		t.Errorf("TLS without a certificate: %v", err)
	}
	c := dialDaemon(t, "evensongs://"+picky, "alice", with(ca.Named("alice")))
	c.Close()
	dialDaemon(t, "evensongs://"+elsewhere, "x", client.WithTLS(&tls.Config{RootCAs: ca.Pool, ServerName: "db1.example.org"}))
}

// TestTLSRules: access rules can depend on the client's certificate.
func TestTLSRules(t *testing.T) {
	ca := testcert.New(t)
	pair := ca.Sign(nil)
	unix := testcluster.ShortDir(t) + "/s"
	addr := testdaemon.Listening(t, daemon.Config{
		TLS: &tls.Config{Certificates: []tls.Certificate{pair.TLS}, ClientCAs: ca.Pool, ClientAuth: tls.VerifyClientCertIfGiven}, TLSRequired: true, Unix: []string{unix},
		AccessRules: "deny open cert=mallory\nallow join group=alarm cert=ward*\ndeny join group=alarm\nallow open cert=*\nallow open from=unix\n deny open\n",
	})
	dial := func(name string, certs ...tls.Certificate) (*client.Conn, error) {
		return client.Dial(within(t), "evensongs://"+addr, client.WithName(name), client.WithTLS(&tls.Config{RootCAs: ca.Pool, Certificates: certs}))
	}
	for _, tc := range []struct {
		cert string
		open bool
		join bool
	}{{"warden", true, true}, {"alice", true, false}, {"mallory", false, false}, {"", false, false}} {
		var certs []tls.Certificate
		if tc.cert != "" {
			certs = append(certs, ca.Named(tc.cert).TLS)
		}
		c, err := dial("x", certs...)
		if (err == nil) != tc.open {
			t.Errorf("certificate %q: %v", tc.cert, err)
		}
		if err != nil {
			continue
		}
		if err := c.Join(within(t), "alarm"); err != nil {
			t.Fatal(err)
		}
		ev, err := c.Next(within(t))
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := ev.(*client.View); ok != tc.join {
			t.Errorf("certificate %q: join got %v", tc.cert, ev)
		}
		c.Close()
	}
	dialDaemon(t, "unix:"+unix, "here").Close() // TLS is for networks
}

// TestTLSRoam: a Roamer that began with TLS also uses TLS for the addresses that it learns.
func TestTLSRoam(t *testing.T) {
	ca := testcert.New(t)
	pair := ca.Sign(nil)
	all := testdaemon.OnSockets(t).StartAll([]string{"a", "b"}, func(c *daemon.Config) {
		c.TLS = &tls.Config{Certificates: []tls.Certificate{pair.TLS}}
		c.TLSRequired = true
	})
	a, b := all[0], all[1]
	r, err := client.Roam(within(t), []string{"evensongs://" + a.ListenAddrs()[0].String()}, client.WithTLS(&tls.Config{RootCAs: ca.Pool}))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for len(r.Conn().Peers()) == 0 { // until b has connected and announced its address
		next[*client.Peers](t, r)
	}
	go a.Close()
	if m, want := next[*client.Moved](t, r), "evensongs://"+b.ListenAddrs()[0].String(); m.Address != want {
		t.Errorf("moved to %s, want %s", m.Address, want)
	}
}
