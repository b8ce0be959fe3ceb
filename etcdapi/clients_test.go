// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"evensong/internal/testing/testcert"
)

const (
	withCertificate = "TLSCertificate = DIR/crt; TLSKey = DIR/key; "
	securePort      = withCertificate + "EtcdListen = https://127.0.0.1:0; "
)

// tlsFiles returns the files of a daemon whose certificate and clients have one authority.
func tlsFiles(ca *testcert.Authority) map[string]string {
	own := ca.Sign(nil)
	return map[string]string{"ca": string(ca.PEM), "crt": string(own.Cert), "key": string(own.Key)}
}

// clientTLS returns the settings of a client that trusts one authority, and has a certificate of another, or none.
func clientTLS(trusts, signs *testcert.Authority) *tls.Config {
	c := &tls.Config{RootCAs: trusts.Pool}
	if signs != nil {
		c.Certificates = []tls.Certificate{signs.Named("kube").TLS}
	}
	return c
}

// address returns the address of a listener of the first daemon.
func (s *site) address(listener int) string {
	return fmt.Sprint("127.0.0.1:", s.daemons[0].EtcdPort().Listeners[listener].Addr().(*net.TCPAddr).Port)
}

// dialAt connects to a listener of the first daemon, with TLS unless secure is nil.
func (s *site) dialAt(listener int, secure *tls.Config) *grpc.ClientConn {
	return dialUntil(s.ctx, s.address(listener), secure)
}

// The listener decides about a client, and not the address from which the client comes.
func TestSeveralListeners(t *testing.T) {
	ca := testcert.New(t)
	const two = withCertificate + "EtcdListen = https://127.0.0.1:0,http://127.0.0.1:0"
	s := newSite(t, tlsFiles(ca), two+",http://:0,http://0.0.0.0:0")
	secure := s.dialAt(0, clientTLS(ca, nil))
	local := s.dialAt(1, nil)
	network := s.dialAt(2, nil)
	for _, c := range []*grpc.ClientConn{secure, local, network} {
		s.want(nil, putting(s.ctx, c, false))
	}
	s.configure(0, two+"; TLSRequired = yes")
	s.reload(0)
	s.want(nil, getting(s.ctx, secure))
	s.want(nil, getting(s.ctx, local))
	for _, c := range []*grpc.ClientConn{network, s.dialAt(3, nil)} {
		err := getting(s.ctx, c)()
		if !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("LISTENER: a plain listener for the network answers %v", err)
		}
	}
}

func TestVersionsAndCiphers(t *testing.T) {
	ca := testcert.New(t)
	s := newSite(t, tlsFiles(ca), securePort)
	for _, c := range []struct {
		version, cipher uint16
		connects        bool
	}{
		{tls.VersionTLS13, 0, true},
		{tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, true},
		{tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, true},
		{tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, false},
		{tls.VersionTLS11, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, false},
	} {
		secure := &tls.Config{RootCAs: ca.Pool, MinVersion: c.version, MaxVersion: c.version}
		secure.CipherSuites = []uint16{c.cipher}
		conn, err := tls.Dial("tcp", s.address(0), secure)
		if (err == nil) != c.connects {
			t.Fatalf("%+v: %v", c, err)
		}
		if c.connects {
			_ = conn.Close()
			s.want(nil, putting(s.ctx, s.dialAt(0, secure), false))
		}
	}
	old := &tls.Config{RootCAs: ca.Pool, MaxVersion: tls.VersionTLS12}
	_, err := tls.Dial("tcp", s.daemons[0].ListenAddrs()[0].String(), old)
	if err == nil {
		t.Error("the port for native clients takes TLS 1.2")
	}
}

func TestReboundName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testReboundName)
}

func testReboundName(t *testing.T) {
	r := newVirtualRig(t)
	for _, c := range []struct {
		host, origin string
		want         int
	}{
		{"page.example:2379", "http://page.example:2379", http.StatusForbidden},
		{"127.0.0.1:2379", "http://page.example", http.StatusForbidden},
		{"db1.example.org:2379", "", http.StatusOK},
		{"localhost:2379", "http://localhost:2379", http.StatusOK},
		{"[::1]:2379", "http://[::1]:2379", http.StatusOK},
	} {
		q := must(http.NewRequestWithContext(r.ctx, http.MethodPost, r.EtcdURL()+"/v3/kv/put", strings.NewReader(rangeOfK)))
		q.Host = c.host
		if c.origin != "" {
			q.Header.Set("Origin", c.origin)
		}
		answer := must(r.web.Do(q))
		_ = answer.Body.Close()
		if answer.StatusCode != c.want {
			t.Errorf("PAGE: %+v gets %d", c, answer.StatusCode)
		}
	}
}
