// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	native "evensong/client"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testwait"
)

const (
	renewedLine = "uses the renewed files"
	keptLine    = "keeps the old certificates"
)

func (s *site) awaitLog(text string, count int) {
	s.t.Helper()
	testwait.Until(s.t, func() bool { return s.log.logged(text) >= count }, "%q in the log", text)
}

// older has one connection to each port for clients, from before a change of the settings.
type older struct {
	watch   pb.Watch_WatchClient
	session *native.Conn
}

func (s *site) connect(secure *tls.Config) older {
	c := s.dialAt(0, secure)
	s.want(nil, putting(s.ctx, c, false))
	address := "evensongs://" + s.daemons[0].ListenAddrs()[0].String()
	session, err := native.Dial(s.ctx, address, native.WithTLS(secure))
	s.check(err)
	s.t.Cleanup(func() { _ = session.Close() })
	return older{watchNothing(s.ctx, c), session}
}

// wantOpen checks that the connections work, or that both have ended.
func (o older) wantOpen(ctx context.Context, t *testing.T, who string, want bool) {
	t.Helper()
	_ = o.watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}})
	for door, err := range map[string]error{"etcd": failure(o.watch.Recv()), "native": failure(o.session.Groups(ctx))} {
		switch {
		case want && err != nil:
			t.Errorf("CLOSED: %s at the %s door: %v", who, door, err)
		case !want && err == nil:
			t.Errorf("STAYS: %s at the %s door", who, door)
		}
	}
}

func TestOlderConnections(t *testing.T) {
	const (
		required = "TLSClientCA = DIR/ca; "
		optional = required + "TLSClientAuth = optional; "
	)
	ca, next := testcert.New(t), testcert.New(t)
	for name, c := range map[string]struct {
		before, after       string // the same: there is no reload
		bundle              string
		anonymous, verified bool // which clients stay
	}{
		"required":            {"", required, string(ca.PEM), false, false}, // no client was asked for its certificate
		"optional":            {"", optional, string(ca.PEM), true, true},
		"optional to require": {optional, required, string(ca.PEM), false, true},
		"other authority":     {optional, strings.Replace(optional, "/ca", "/next", 1), string(ca.PEM), true, false},
		"no authority":        {optional, "", string(ca.PEM), true, false},
		"renewed authority":   {optional, optional, string(next.PEM), true, false},
		"further authority":   {optional, optional, string(next.PEM) + string(ca.PEM), true, true},
	} {
		t.Run(name, func(t *testing.T) {
			files := tlsFiles(ca)
			files["next"] = string(next.PEM)
			// The rule keeps the refusal of calls out of this test: only the end of a connection stops a client.
			const common = securePort + "AccessRules {; allow read,change; }; "
			s := newSite(t, files, common+c.before)
			anonymous := s.connect(clientTLS(ca, nil))
			verified := s.connect(clientTLS(ca, ca))
			if c.before == c.after {
				s.write("ca", c.bundle)
				s.awaitLog(renewedLine, 1)
			} else {
				s.configure(0, common+c.after)
				s.reload(0)
			}
			anonymous.wantOpen(s.ctx, t, "the client without a certificate", c.anonymous)
			verified.wantOpen(s.ctx, t, "the client with a certificate", c.verified)
		})
	}
}

func TestHandshakeAcrossReload(t *testing.T) {
	ca, next := testcert.New(t), testcert.New(t)
	s := newSite(t, tlsFiles(ca), securePort+"TLSClientCA = DIR/ca")
	secure := clientTLS(ca, ca)
	secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		s.write("ca", string(next.PEM))
		s.reload(0)
		return &secure.Certificates[0], nil
	}
	conn, err := tls.Dial("tcp", s.address(0), secure)
	s.check(err)
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET /version HTTP/1.0\r\n\r\n")
	answer, _ := io.ReadAll(conn)
	if len(answer) > 0 {
		t.Errorf("STAYS: the client of the old authority gets %s", answer)
	}
}

// mount replaces files as Kubernetes does in a volume: it swaps one symbolic link to their directory.
func (s *site) mount(version string, files map[string]string) {
	s.check(os.Mkdir(filepath.Join(s.dir, version), 0o700))
	s.check(os.Symlink(version, filepath.Join(s.dir, "..tmp")))
	for name, text := range files {
		s.write(filepath.Join(version, name), text)
	}
	s.check(os.Rename(filepath.Join(s.dir, "..tmp"), filepath.Join(s.dir, "..data")))
	for name := range files {
		s.check(os.Symlink(filepath.Join("..data", name), filepath.Join(s.dir, "..tmp")))
		s.check(os.Rename(filepath.Join(s.dir, "..tmp"), filepath.Join(s.dir, name)))
	}
}

func TestRenewalWithoutSignal(t *testing.T) {
	ca, next := testcert.New(t), testcert.New(t)
	files := tlsFiles(ca)
	files["tokens"] = strings.Repeat("t0", 20) + "\n"
	s := newSite(t, files, securePort+"TLSClientCA = DIR/ca; AdminListen = 127.0.0.1:0; AdminTokenFile = DIR/tokens; "+
		"AdminCertificate = DIR/crt; AdminKey = DIR/key")
	doors := append(s.daemons[0].AdminAddrs(), s.address(0), s.daemons[0].ListenAddrs()[0].String())
	wantSigner := func(signer *testcert.Authority) {
		t.Helper()
		for _, door := range doors {
			conn, err := tls.Dial("tcp", door, clientTLS(signer, signer))
			s.check(err)
			_ = conn.Close()
		}
	}
	renewed := tlsFiles(next)
	s.write("crt", renewed["crt"]) // without its key
	s.awaitLog(keptLine, 2)        // for clients, and for operators
	wantSigner(ca)

	renewed["ca"] += files["ca"]
	s.mount("1", renewed)
	s.awaitLog(renewedLine, 2)
	wantSigner(next)
	s.reload(0)
	wantSigner(next)

	s.write("ca", renewed["ca"][:len(renewed["ca"])-100])
	testwait.Until(t, func() bool { return s.log.logged(keptLine)+s.log.logged(renewedLine) > 4 }, "a line in the log")
	if s.log.logged(keptLine) != 3 || s.log.logged(renewedLine) != 2 {
		t.Fatalf("RENEWAL: the log has %s", &s.log.log)
	}
	s.want(nil, putting(s.ctx, s.dialAt(0, clientTLS(next, ca)), false))
}

// Short-lived certificates are usual, and a further authority is no reason to close their connections.
func TestConnectionOutlivesItsCertificate(t *testing.T) {
	ca, next := testcert.New(t), testcert.New(t)
	s := newSite(t, tlsFiles(ca), securePort+"TLSClientCA = DIR/ca")
	expired := ca.Sign(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	chain := []*x509.Certificate{expired.TLS.Leaf}
	near, far := io.Pipe()
	state := &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
	release := s.daemons[0].FollowTLS(near, s.daemons[0].TLS(), state)
	defer release()
	s.write("ca", string(ca.PEM)+string(next.PEM))
	s.reload(0)
	_ = far.Close()
	_, err := near.Read(nil)
	if !errors.Is(err, io.EOF) {
		t.Errorf("the daemon has closed the connection: %v", err)
	}
}
