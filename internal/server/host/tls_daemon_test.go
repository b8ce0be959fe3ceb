// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestTLSOfARealDaemon: sessions of both client protocols work through TLS. The rules know their certificates, and
// operators see them. Connections without TLS are refused, logged and counted.
func TestTLSOfARealDaemon(t *testing.T) {
	ca := testcert.New(t)
	dir := t.TempDir()
	cert, key := ca.Sign(nil).Files(t, dir, "daemon")
	directives := fmt.Sprintf("TLSCertificate = %q\nTLSKey = %q\nTLSClientCA = %q\nTLSClientAuth = optional\nTLSRequired = yes\nAccessRules {\n allow join group=vault cert=alice\n deny join group=vault\n}\n", cert, key, ca.File(dir))
	host.EachLoop(t, func(t *testing.T, loop host.LoopKind) {
		s := serve(t, loop, directives)
		for _, scheme := range []string{"", "evensong://"} {
			for _, who := range []string{"alice", "bob"} {
				p := ca.Named(who)
				secure := &tls.Config{RootCAs: ca.Pool, Certificates: []tls.Certificate{p.TLS}}
				c := s.connect(scheme, client.WithName("x"), client.WithTLS(secure))
				if err := c.Join(t.Context(), "vault"); err != nil {
					t.Fatal(err)
				}
				ev := next[client.Event](t, c)
				if _, in := ev.(*client.View); in != (who == "alice") {
					t.Errorf("%s got %v", who, ev)
				}
				page, err := s.operator.Sessions(t.Context(), 0, 10)
				if err != nil || len(page.Sessions) != 1 || !page.Sessions[0].TLS || page.Sessions[0].Certificate != who || page.Sessions[0].Peer != c.LocalAddr().String() {
					t.Errorf("operators see %+v, %v; want %s from %v", page.Sessions, err, who, c.LocalAddr())
				}
				c.Close()
				testwait.Until(t, func() bool { return s.host.Stats().Sessions.Load() == 0 }, "no sessions")
			}
			if _, err := dial(t, scheme+s.tcp, client.WithName("p")); !errors.Is(err, client.ErrAuth) {
				t.Errorf("%splain: %v", scheme, err)
			}
		}
		const plain = "the client does not use TLS, and this daemon requires it over TCP: "
		s.awaitLog(plain + "connect with TLS, or to the Unix socket on this machine")
		s.awaitLog(plain + "use TLS with evensongs://")

		nc := host.Connect(t, "tcp", s.tcp)
		io.WriteString(nc, "\x16\x03\x01\x00\x05hello")
		io.Copy(io.Discard, nc)
		s.awaitLog("the TLS handshake with the client failed: ")
		if _, err := dial(t, "evensongs://"+s.tcp, client.WithTLS(nil)); !errors.Is(err, client.ErrAuth) {
			t.Errorf("a client that trusts nobody: %v", err)
		}
		s.awaitLog("the client rejects TLSCertificate")
		st, err := s.operator.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if k := st.Clients; k.Closed["plain"] != 2 || k.Closed["tls-failed"] != 2 || k.TLSHandshakes != 6 || k.TLSFailures != 2 || k.TLSConnections != 0 {
			t.Errorf("counted: %v, %d handshakes, %d failed, %d connections", k.Closed, k.TLSHandshakes, k.TLSFailures, k.TLSConnections)
		}
	})
}

// connectTime is how long a daemon waits until a client has identified itself.
const connectTime = 5 * time.Second

// punctual is a machine for clients that never identify themselves. It checks their ends by the time that the loop
// passes in, so a late loop does not count. Its timers wait until running is true.
type punctual struct {
	*node.Machine
	t       *testing.T
	running bool
	due     map[uint64]time.Duration // when each open session must end
}

func (m *punctual) Unwrap() *node.Machine { return m.Machine }

func (m *punctual) HandleAccept(now time.Duration, local bool, remote netip.AddrPort, fx *host.Effects) uint64 {
	id := m.Machine.HandleAccept(now, local, remote, fx)
	m.due[id] = now + connectTime
	return id
}

func (m *punctual) Deadline() time.Duration {
	if !m.running {
		return 0
	}
	at := m.Machine.Deadline()
	for id, due := range m.due {
		if at == 0 || at > due {
			m.t.Errorf("session %d must end at %v, but the next timer is at %v", id, due, at)
			delete(m.due, id)
		}
	}
	return at
}

func (m *punctual) Advance(now time.Duration, fx *host.Effects) {
	if !m.running {
		return
	}
	m.Machine.Advance(now, fx)
	for id, due := range m.due {
		ends := slices.ContainsFunc(fx.Closes, func(c host.Close) bool { return c.Session == id })
		if ends != (now >= due) {
			m.t.Errorf("session %d must end at %v; it ends at %v: %t", id, due, now, ends)
		}
		if ends || now >= due {
			delete(m.due, id)
		}
	}
}

// TestTLSHandshakeHasADeadline: a client that starts a handshake and stops is ended by the deadline for all clients
// that have not identified themselves.
func TestTLSHandshakeHasADeadline(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	cert, key := ca.Sign(nil).Files(t, t.TempDir(), "daemon")
	host.EachLoop(t, func(t *testing.T, loop host.LoopKind) {
		t.Parallel()
		m := &punctual{t: t, due: map[uint64]time.Duration{}}
		text := segment("a", testport.Addr(t)) + fmt.Sprintf("TLSCertificate = %q\nTLSKey = %q\n", cert, key)
		f := startChanged(t, "a", text, func(c *setup.Config) {
			c.Loop = loop
			c.Admin.Level.Set(slog.LevelDebug)
		}, func(n *node.Machine) host.Machine {
			m.Machine = n
			return m
		})
		began := time.Now() // before the daemon starts its timers, so that a slow test cannot make them look short
		// It is silent after its handshake.
		idle := tls.Client(host.Connect(t, "tcp", f.tcp), &tls.Config{RootCAs: ca.Pool, ServerName: "localhost"})
		if err := idle.Handshake(); err != nil {
			t.Fatal(err)
		}
		nc := host.Connect(t, "tcp", f.tcp)
		nc.Write([]byte{0x16, 3, 1})
		f.look(func(*node.Machine) { m.running = true })
		for _, c := range []net.Conn{nc, idle} {
			if _, err := io.Copy(io.Discard, c); err != nil {
				t.Error(err)
			}
		}
		took := time.Since(began)
		if took < connectTime {
			t.Errorf("ended after %v", took)
		}
		f.look(func(*node.Machine) {
			if len(m.due) > 0 {
				t.Errorf("sessions have ended without their timers: %v", m.due)
			}
		})
		f.awaitLog("the client did not complete its connect message in time")
	})
}

// TestNoTLS: without a certificate, the daemon answers a TLS hello with an alert. Its log has the remedy.
func TestNoTLS(t *testing.T) {
	host.EachLoop(t, func(t *testing.T, loop host.LoopKind) {
		s := serve(t, loop, "")
		_, err := dial(t, "evensongs://"+s.tcp)
		if err == nil || !strings.Contains(err.Error(), "the daemon does not offer TLS") {
			t.Errorf("got %v", err)
		}
		s.awaitLog("the client uses TLS, which this daemon does not offer: " +
			"set TLSCertificate and TLSKey, or connect without TLS")
		if st, err := s.operator.Status(t.Context()); err != nil || st.Clients.Closed["tls"] != 1 {
			t.Errorf("counted: %v, %v", st.Clients.Closed, err)
		}
	})
}

// TestReloadOfTLS: after a reload, new clients get the new certificate, and present ones are not affected. If a file is
// wrong, the whole reload is refused.
func TestReloadOfTLS(t *testing.T) {
	ca, next := testcert.New(t), testcert.New(t)
	dir := t.TempDir()
	first := ca.Sign(nil)
	cert, key := first.Files(t, dir, "daemon")
	me := segment("a", testport.Addr(t))
	with := me + fmt.Sprintf("TLSCertificate = %q\nTLSKey = %q\n", cert, key)
	f := startFiled(t, "a", with)
	if log := f.log.String(); !strings.Contains(log, `msg="TLS is enabled for clients" certificate="certificate for localhost, `) {
		t.Errorf("the start does not say which certificate is in force:\n%s", log)
	}
	try := func(pool *x509.CertPool) error {
		ctx := testwait.Context(t)
		c, err := client.Dial(ctx, "evensongs://"+f.tcp, client.WithTLS(&tls.Config{RootCAs: pool}))
		if err == nil {
			c.Close()
		}
		return err
	}
	stays := f.connect("evensongs://", client.WithName("stays"), client.WithTLS(&tls.Config{RootCAs: ca.Pool}))
	reload := func(what string, changed string, refused string) {
		t.Helper()
		r, err := f.host.Reload(t.Context())
		switch {
		case refused != "":
			if !errors.Is(err, setup.ErrReload) || !strings.Contains(err.Error(), refused) {
				t.Errorf("%s: %v, want %q", what, err, refused)
			}
		case err != nil:
			t.Errorf("%s: %v", what, err)
		case changed == "" && len(r.Changed) > 0, changed != "" && !strings.Contains(strings.Join(r.Changed, "\n"), changed), len(r.Restart) > 0:
			t.Errorf("%s: %+v, want %q", what, r, changed)
		}
	}
	shown := func(what string, want *api.TLSState) {
		t.Helper()
		st, err := f.operator.Status(t.Context())
		if err == nil && want != nil && st.TLS != nil { // the tests of package control check From
			want.Warning = api.ExpiryWarning{From: st.TLS.Warning.From, Expires: want.Expires}
		}
		switch {
		case err != nil:
			t.Errorf("%s: %v", what, err)
		case want == nil || st.TLS == nil:
			if st.TLS != want {
				t.Errorf("%s: status has %+v, want %+v", what, st.TLS, want)
			}
		case *st.TLS != *want:
			t.Errorf("%s: status has %+v, want %+v", what, *st.TLS, *want)
		}
	}
	const localhost = "localhost, 127.0.0.1, ::1"
	shown("the start", &api.TLSState{ClientCertificates: "none", Certificate: localhost, Expires: first.TLS.Leaf.NotAfter})
	reload("the same", "", "")

	testtext.WriteFile(t, key, "no key")
	f.write(with + "Window = 100\n")
	reload("a bad key", "", "daemon.key: error: failed to find any PEM data in key input")
	if err := try(ca.Pool); err != nil {
		t.Errorf("behind a reload that was refused: %v", err)
	}
	if w := f.windows(); w[0] == 100 {
		t.Error("a reload that was refused has changed a window")
	}
	f.write(with)

	second := next.Sign(func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(24 * time.Hour) })
	second.Files(t, dir, "daemon")
	end := second.TLS.Leaf.NotAfter
	reload("another certificate", "TLS: certificate for localhost", "")
	shown("another certificate", &api.TLSState{ClientCertificates: "none", Certificate: localhost, Expires: end})
	if err := try(next.Pool); err != nil {
		t.Errorf("the new certificate is not in force: %v", err)
	}
	if err := try(ca.Pool); !errors.Is(err, client.ErrAuth) {
		t.Errorf("the old certificate is in force: %v", err)
	}
	if _, err := stays.Groups(testwait.Context(t)); err != nil {
		t.Errorf("the session from before the new certificate: %v", err)
	}
	f.write(with + fmt.Sprintf("TLSClientCA = %q\n", next.File(dir)))
	reload("certificates of clients", "TLSClientCA", "")
	if _, err := stays.Groups(testwait.Context(t)); err == nil {
		t.Error("the session without a certificate stays")
	}
	shown("certificates of clients", &api.TLSState{Required: true, ClientCertificates: "required", Certificate: localhost, Expires: end})
	f.write(with + fmt.Sprintf("TLSClientCA = %q\nTLSClientAuth = optional\n", next.File(dir)))
	reload("certificates of clients who want", "TLSClientAuth", "")
	shown("certificates of clients who want", &api.TLSState{ClientCertificates: "optional", Certificate: localhost, Expires: end})
	f.write(with + fmt.Sprintf("TLSClientCA = %q\nTLSRequired = no\n", next.File(dir)))
	reload("certificates of clients again", "TLSClientAuth", "")
	if err := try(next.Pool); !errors.Is(err, client.ErrAuth) || !strings.Contains(err.Error(), "requires a client certificate") {
		t.Errorf("without a certificate: %v", err)
	}
	f.write(with + "TLSRequired = yes\n")
	reload("TLS required", "TLSRequired", "")
	stays = f.connect("evensongs://", client.WithTLS(&tls.Config{RootCAs: next.Pool}))
	shown("TLS required", &api.TLSState{Required: true, ClientCertificates: "none", Certificate: localhost, Expires: end})
	if _, err := client.Dial(t.Context(), f.tcp); !errors.Is(err, client.ErrAuth) {
		t.Errorf("plain: %v", err)
	}
	f.write(me)
	reload("no TLS", "TLSCertificate: default instead of", "")
	shown("no TLS", nil)
	if err := try(next.Pool); err == nil || !strings.Contains(err.Error(), "does not offer TLS") {
		t.Errorf("TLS is still there: %v", err)
	}
	f.write(with)
	reload("TLS again", "TLSCertificate", "")
	if err := try(next.Pool); err != nil {
		t.Errorf("TLS again: %v", err)
	}

	if err := stays.Join(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	if ev, err := stays.Next(testwait.Context(t)); err != nil {
		t.Errorf("the session from before the reloads: %v, %v", ev, err)
	}
}
